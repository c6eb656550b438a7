name: CI

on: [push, pull_request]

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need root on Debian, and make namespaces, cgroups and containers of their own.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --cgroupns=host
    steps:
      - uses: actions/checkout@v4
        with:
          # The released versions are built from their commits.
          fetch-depth: 0
          persist-credentials: false
      # A released version never changes, and tests/released/run.sh builds those that are missing.
      - uses: actions/cache@v4
        with:
          path: target/released
          key: released-bookworm-${{ hashFiles('tests/released/run.sh') }}
          restore-keys: released-bookworm-
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add rustfmt clippy
      # The runner's engine cannot see this container's files. Without its socket, .ci/run starts one that can.
      - run: umount /var/run/docker.sock
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs
          path: target/test-logs
