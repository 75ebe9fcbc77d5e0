# Runs the long searches each night. Start them by hand on the page "Actions", or with
# `gh workflow run nightly`.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the steps upgrade and balancers build an earlier commit
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26.x"
          cache-dependency-path: "**/go.sum"
      # All steps except kubernetes; see ci.yml.
      - run: >-
          bash .ci/nightly simulator stories clusters hosts bench bugs race stress arm64 handoff ownership
          properties slack sizes fuzz losses upgrade balancers routes database idle join large deploy fleet soak
  newest-go:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: stable
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: go vet work && go test -tags long -timeout 30m work
