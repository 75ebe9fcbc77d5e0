// Package gateway tests the section on grpc-gateway in docs/grpc.md, with generated handlers and a
// real nginx. go.mod has the oldest version of grpc-gateway that the section allows.
package gateway
