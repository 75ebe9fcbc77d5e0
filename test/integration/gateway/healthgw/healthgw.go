// Package healthgw has grpc-gateway's generated handlers for gRPC's health service. The REST routes
// are POST /grpc.health.v1.Health/Check, and the stream POST /grpc.health.v1.Health/Watch.
package healthgw

//go:generate sh generate.sh
