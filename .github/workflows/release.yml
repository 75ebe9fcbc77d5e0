# For a tag of the root module, publishes the sidecar's image, and drafts a release with its binaries; see
# docs/internals/releasing.md.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      GITHUB_TOKEN: ${{ secrets.GITHUB_TOKEN }}
      BUILDX_NO_DEFAULT_ATTESTATIONS: "1" # docker manifest takes only plain images
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26.x"
          check-latest: true # or the runner's older patch of Go would build the release
          cache: false
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN"
      - run: go run github.com/goreleaser/goreleaser/v2@v2.11.2 release --clean
