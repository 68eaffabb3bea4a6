name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.parts }}
    strategy:
      fail-fast: false
      matrix:
        # Hosted runners lack cgroup v1 for `containers` and `kubernetes`, and the data sets of `real-data`.
        parts:
          - dependencies doc slow unit storage
          - simulation replicated-wal
          - cluster derived queries load
          - sql
          - clients dbt console keycloak
          - connectors
          - histories
          - upgrade soak
          - whole-job
          - install
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    timeout-minutes: 360
    env:
      # The full numbers of seeds take longer than a hosted job may run.
      STELE_SIM_SEEDS: 1000
      PYTEST_ADDOPTS: ${{ matrix.parts == 'histories' && '--seeds=1-20' || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          # `upgrade` builds an earlier release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: debug
      - run: .ci/long ${{ matrix.parts }}
