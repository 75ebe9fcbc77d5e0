# Builds the sidecar's binaries and image for a tag; see docs/internals/releasing.md.
version: 2
project_name: shoal
dist: dist/sidecar

before:
  hooks:
    # The license notices of the linked modules, and the source of those under the MPL.
    - >-
      go run github.com/google/go-licenses/v2@v2.0.1 save ./cmd/shoal
      --ignore github.com/shoal-dev/shoal --save_path dist/licenses --force
    # go-licenses omits Go's runtime and standard library.
    - sh -c 'mkdir dist/licenses/go && cp "$(go env GOROOT)/LICENSE" dist/licenses/go'

builds:
  - dir: cmd/shoal
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    tags: [grpcnotrace]
    ldflags: ["-s -w -X main.releaseVersion={{ .Version }}"]
    goos: [linux]
    goarch: [amd64, arm64]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - files: [LICENSE, {src: dist/licenses, dst: licenses}]

dockers:
  - goarch: amd64
    dockerfile: deploy/Dockerfile.release
    extra_files: [LICENSE, dist/licenses]
    image_templates: ["ghcr.io/shoal-dev/shoal:{{ .Version }}-amd64"]
    build_flag_templates: [--platform=linux/amd64]
  - goarch: arm64
    dockerfile: deploy/Dockerfile.release
    extra_files: [LICENSE, dist/licenses]
    image_templates: ["ghcr.io/shoal-dev/shoal:{{ .Version }}-arm64"]
    build_flag_templates: [--platform=linux/arm64]

docker_manifests:
  - name_template: "ghcr.io/shoal-dev/shoal:{{ .Version }}"
    image_templates:
      - "ghcr.io/shoal-dev/shoal:{{ .Version }}-amd64"
      - "ghcr.io/shoal-dev/shoal:{{ .Version }}-arm64"

changelog:
  disable: true # CHANGELOG.md is written by hand

release:
  github: {owner: shoal-dev, name: shoal}
  draft: true # more files are attached by hand, which an immutable release refuses once it is published
  header: "See the [changelog](https://github.com/shoal-dev/shoal/blob/{{ .Tag }}/CHANGELOG.md)."
