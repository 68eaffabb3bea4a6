name: Pull request

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    name: ${{ matrix.parts }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { parts: lint chart clippy, cache: clippy }
          - { parts: rust, cache: debug }
          - { parts: clients connectors sql dbt histories console, cache: debug }
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100.1-bookworm
      options: --init --privileged
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.cache }}
      - run: .ci/run ${{ matrix.parts }}
