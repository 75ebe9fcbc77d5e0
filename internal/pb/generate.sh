#!/bin/sh
# Writes shoal.pb.go. Needs protoc (Debian: protobuf-compiler); the plugin comes from go.mod.
set -eu
bin=$(mktemp -d)
trap 'rm -r "$bin"' EXIT
go build -o "$bin" google.golang.org/protobuf/cmd/protoc-gen-go
protoc --plugin="$bin/protoc-gen-go" --proto_path=shoal/v1=../../transport \
	--go_out=../.. --go_opt=module=github.com/shoal-dev/shoal shoal/v1/shoal.proto
