# Runs the steps of .ci/run. The script installs programs with apt-get, and from conda-forge with the conda
# of GitHub's Ubuntu image. Another runner needs conda or micromamba in its PATH.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        steps:
          - format api tidy lint_clients
          - lint
          - test long coverage
          - race
          - integration
          - overload
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26.x"
          cache-dependency-path: "**/go.sum"
      - run: bash .ci/run ${{ matrix.steps }}
