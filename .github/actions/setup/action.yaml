name: Set up
description: Installs the prerequisites of the scripts in .ci in a Debian container with Rust, and restores their build cache.
inputs:
  cache:
    description: Jobs with the same value share a cache.
    required: true
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        rustup component add clippy rustfmt
        source .ci/tools.sh
        debian_packages python3-dev python3-venv default-jdk-headless maven procps iproute2 zstd
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: actions/setup-go@v5
      with:
        go-version: stable
        cache: false
    - uses: actions/cache@v4
      with:
        path: ~/.cache/stele-target
        key: ${{ inputs.cache }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
