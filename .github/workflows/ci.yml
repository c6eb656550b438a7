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
      image: rust:1.100.1-bookworm
      options: --privileged --cgroupns=host
    steps:
      - uses: actions/checkout@v7
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      # A release never changes, and tests/released/last-release.sh builds it if it is missing.
      - uses: actions/cache@v6
        with:
          path: target/released
          key: released-bookworm-${{ hashFiles('tests/released/last-release.sh') }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Without the released commit, .ci/run would leave its tests out, and pass.
      - run: tests/released/last-release.sh --check
      - run: rustup component add rustfmt clippy
      # The runner's engine cannot see this container's files. Without its socket, .ci/run starts one that can.
      - run: umount /var/run/docker.sock
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: test-logs
          path: target/test-logs

  # Users compile in the Alpine stage, natively or across. .ci/run pulls no image, so it has only a stand-in for that stage's compiler.
  image:
    strategy:
      fail-fast: false
      matrix:
        # The second has the architecture of a Mac with Apple silicon.
        builder: [ubuntu-24.04, ubuntu-24.04-arm]
        platform: [linux/amd64, linux/arm64]
        include:
          - {platform: linux/amd64, processor: x86_64}
          - {platform: linux/arm64, processor: aarch64}
    runs-on: ${{ matrix.builder }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: docker build -f Dockerfile.scratch -t gossip-sidecar --platform ${{ matrix.platform }} .
      # The emulator comes only now, since the build must not need one.
      - run: sudo .ci/need qemu-user-static
      - run: docker run --name built --platform ${{ matrix.platform }} gossip-sidecar --version | grep -F ', ${{ matrix.processor }})'
      - run: docker cp built:/gossip-sidecar "$RUNNER_TEMP/gossip-sidecar"
      - run: tests/smoke/smoke.sh "$RUNNER_TEMP/gossip-sidecar"

  # .ci/run reaches no registry of npm, so it has only a stand-in for express-session.
  express:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100.1-bookworm
    env:
      NODE_MODULES: /tmp/real/node_modules
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/install node npm
      - run: npm install --prefix /tmp/real express express-session passport
      - run: ./test.sh sessions 'Express or Passport or Node'

  # What the README promises a newcomer. Outside a container, a job runs as an ordinary user.
  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      RUSTUP_TOOLCHAIN: 1.100.0
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: ./test.sh

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-audit
      - run: cargo audit
