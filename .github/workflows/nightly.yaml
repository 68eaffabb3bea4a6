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
        # Hosted runners lack cgroup v1 for `containers` and `kubernetes`.
        parts:
          - dependencies doc simulation storage
          - derived reads consistency queries histories
          - rust
          - clients
          - connectors sql dbt console keycloak
          - upgrade
          - soak whole-job
          - install
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    timeout-minutes: 360
    env:
      # Each job has a machine of its own.
      STELE_TEST_BUDGET: 5
      # A shorter run does not judge growth.
      STELE_JOB_MINUTES: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # `upgrade` builds an earlier release.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: debug
      - uses: actions/cache@v4
        if: matrix.parts == 'upgrade'
        with:
          path: ~/.cache/stele-test-tools/stele-2366fcd4
          key: stele-2366fcd4-${{ runner.arch }}
      - run: .ci/long ${{ matrix.parts }}
