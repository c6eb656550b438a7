#!/usr/bin/env bash
# Cargo's RUSTC_WRAPPER in ./test.sh. It compiles the test programs that mostly wait without optimisation, which takes less than half the
# time; the library and the sidecar that they call stay optimised. Cargo's profiles cannot tell the programs of one package apart.
# It needs bash, since dash drops variables such as CARGO_BIN_EXE_gossip-sidecar.
case " $* " in
*" --test "*) ;;
*) exec "$@" ;;
esac

case ${CARGO_CRATE_NAME:-} in
node_tests | project_tests | faults) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
