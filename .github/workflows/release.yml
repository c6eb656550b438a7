name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write
  packages: write

jobs:
  search:
    uses: ./.github/workflows/search.yml

  publish:
    needs: search
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The binaries of all architectures are linked with Debian's musl.
    container: rust:1.100.1-bookworm
    env:
      SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/install helm skopeo gh curl qemu-arm-static python npm
      - run: .ci/release
      - run: .ci/publish "$GITHUB_REF_NAME" "ghcr.io/$GITHUB_REPOSITORY_OWNER"
        env:
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
