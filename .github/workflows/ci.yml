name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

# In a container job the checkout belongs to another user, and git would refuse to read it.
env:
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        targets: [check test-all, test-long, test-upgrade test-windows]
    env:
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build the last release from history.
          fetch-depth: 0
      # scripts/setup.sh gets nextest, cosign, Traefik and the linters with it.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ strategy.job-index }}
      - run: make ${{ matrix.targets }}

  vm:
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # For building the root file systems.
      options: --privileged
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [test-vm-systemd, test-vm-arm64]
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade test builds a release from history.
          fetch-depth: 0
      # For restic.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: make ${{ matrix.target }}

  release:
    if: github.ref_type == 'tag'
    needs: [test, vm]
    runs-on: ubuntu-24.04
    # The binary requires the glibc symbols of the system it is built on. Debian 12 gives 2.34.
    container: rust:1.100-bookworm
    timeout-minutes: 120
    permissions:
      contents: write
    env:
      # install.sh and "swarm machine" download from there.
      SWARM_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # Also the clients.
      - run: make dist ARCH=x86_64
      - run: make dist ARCH=aarch64 CLIENTS= NATIVE_BINARY=target/release/swarm
      - run: make check-dist
      - run: make publish TAG="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
