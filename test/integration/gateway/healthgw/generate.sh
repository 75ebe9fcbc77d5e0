#!/bin/sh
# Writes health.pb.gw.go. Needs protoc and health.proto (Debian: protobuf-compiler, grpc-proto).
set -eu
tmp=$(mktemp -d)
trap 'rm -r "$tmp"' EXIT
GOBIN=$tmp go install "github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-grpc-gateway@$(go list -m -f '{{.Version}}' github.com/grpc-ecosystem/grpc-gateway/v2)"
protoc --plugin="$tmp/protoc-gen-grpc-gateway" --proto_path=/usr/share/grpc-proto/grpc/health/v1 --grpc-gateway_out="$tmp" \
	--grpc-gateway_opt=paths=source_relative,standalone=true,generate_unbound_methods=true health.proto
sed 's/grpc_health_v1 is a reverse/healthgw is a reverse/; s/^package .*/package healthgw/' "$tmp/health.pb.gw.go" >health.pb.gw.go
