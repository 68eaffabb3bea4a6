name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  STELE_TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    # Its glibc decides on which systems the binary runs.
    container: rust:1.100.1-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: release
      - run: .ci/long dependencies
      - run: .ci/release binary dbt chart manual
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: packages
      - run: .ci/release image test
      - run: gh release create "$STELE_TAG" --draft --verify-tag --notes "See CHANGELOG.md." packages/*
        env:
          GH_TOKEN: ${{ github.token }}
