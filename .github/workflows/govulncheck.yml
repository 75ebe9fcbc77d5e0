# Looks for known vulnerabilities in what Shoal is built from, every week and with each
# change of go.mod.
name: govulncheck
on:
  schedule:
    - cron: "17 5 * * 1"
  push:
    branches: [main]
    paths: ["**/go.mod", "**/go.sum", .github/workflows/govulncheck.yml]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26.x"
          check-latest: true # as in release.yml
          cache-dependency-path: "**/go.sum"
      # Every module as its users see it. govulncheck exits with 3 where code calls
      # something vulnerable.
      - run: |
          status=0
          while read -r mod; do
            echo "::group::$mod"
            (cd "$(dirname "$mod")" && go run golang.org/x/vuln/cmd/govulncheck@latest ./...) || status=1
            echo "::endgroup::"
          done < <(find . -name go.mod -not -path './tools/*' -not -path '*/testdata/*' | sort)
          exit $status
