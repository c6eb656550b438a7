# Looks for new faults with a random seed. A failure need not come from the last commit, so this is kept apart from CI.
name: Search

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The tests need root on Debian, and make namespaces, cgroups and containers of their own.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --cgroupns=host
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add rustfmt clippy
      # The runner's engine cannot see this container's files. Without its socket, .ci/run starts one that can.
      - run: umount /var/run/docker.sock
      - run: .ci/run search
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: findings
          path: |
            target/test-logs
            target/failed-histories
            fuzz/artifacts
