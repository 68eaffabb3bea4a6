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
        debian_packages procps iproute2 zstd
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # Debian 12 has older versions of these.
    - shell: bash
      run: |
        source .ci/tools.sh
        conda_packages languages "python=$(<.python-version)" pip openjdk=25 maven
        echo "$tools/languages/bin" >>"$GITHUB_PATH"
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: actions/setup-go@v5
      with:
        go-version: '1.27'
        cache: false
    - uses: actions/cache@v4
      with:
        path: ~/.cache/stele-target
        key: ${{ inputs.cache }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
