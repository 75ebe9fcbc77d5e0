package envoyrls

import (
	"context"
	"errors"
	"fmt"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// Register registers the service as envoy.service.ratelimit.v3.RateLimitService. Call it before
// server.Serve, and instead of the generated RegisterRateLimitServiceServer: Envoy copies the bytes
// of a client's header into a descriptor, and the generated code refuses a request whose strings
// aren't UTF-8. Envoy would then let that client pass. The generated code also accepts any number
// of descriptors.
//
// Register also registers gRPC's health service, which reports SERVING once the node is ready. To
// keep your own, register it first.
func Register(server grpc.ServiceRegistrar, s *Service) {
	registerHealth(server, s.limiter)
	desc := rls.RateLimitService_ServiceDesc
	desc.Methods = []grpc.MethodDesc{{MethodName: "ShouldRateLimit", Handler: handle}}
	server.RegisterService(&desc, s)
}

func handle(service any, ctx context.Context, read func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	var raw emptypb.Empty // keeps every field as an unknown field, without validation
	if err := read(&raw); err != nil {
		return nil, err
	}
	request, err := decodeRequest(raw.ProtoReflect().GetUnknown())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "envoyrls: %v", err)
	}
	decide := func(ctx context.Context, request any) (any, error) {
		return service.(*Service).ShouldRateLimit(ctx, request.(*rls.RateLimitRequest))
	}
	if intercept == nil {
		return decide(ctx, request)
	}
	return intercept(ctx, request, &grpc.UnaryServerInfo{Server: service, FullMethod: rls.RateLimitService_ShouldRateLimit_FullMethodName}, decide)
}

// Numbers of the protobuf fields that are decoded by hand, because a client's invalid UTF-8 can end
// up in them.
const (
	fieldDescriptors protowire.Number = 2 // RateLimitRequest.descriptors
	fieldEntries     protowire.Number = 1 // RateLimitDescriptor.entries
	fieldKey         protowire.Number = 1 // Entry.key
	fieldValue       protowire.Number = 2 // Entry.value
)

// decodeRequest decodes a request. Unlike proto.Unmarshal, it accepts invalid UTF-8 in entries. It
// checks the bounds while decoding, because a 2-byte element takes a hundred times as much memory
// once decoded.
func decodeRequest(b []byte) (*rls.RateLimitRequest, error) {
	request, entries := &rls.RateLimitRequest{}, 0
	rest, err := eachField(b, fieldDescriptors, func(content []byte) error {
		if len(request.Descriptors) == maxDescriptors {
			return fmt.Errorf("too many descriptors; send at most %d", maxDescriptors)
		}
		d, err := decodeDescriptor(content, maxEntries-entries)
		if err != nil {
			return err
		}
		request.Descriptors, entries = append(request.Descriptors, d), entries+len(d.Entries)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return request, decodeRest(rest, request)
}

// decodeDescriptor decodes a descriptor, and fails if it has more than entriesLeft entries.
func decodeDescriptor(b []byte, entriesLeft int) (*common.RateLimitDescriptor, error) {
	d := &common.RateLimitDescriptor{}
	rest, err := eachField(b, fieldEntries, func(content []byte) error {
		if len(d.Entries) == entriesLeft {
			return fmt.Errorf("too many entries; send at most %d in all descriptors together", maxEntries)
		}
		key, keyErr := stringField(content, fieldKey)
		value, valueErr := stringField(content, fieldValue)
		d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: key, Value: value})
		return errors.Join(keyErr, valueErr)
	})
	if err != nil {
		return nil, err
	}
	return d, decodeRest(rest, d)
}

// decodeRest merges the remaining fields, as returned by eachField, into m.
func decodeRest(rest []byte, m proto.Message) error {
	return proto.UnmarshalOptions{Merge: true, DiscardUnknown: true}.Unmarshal(rest, m)
}

// eachField calls f for each occurrence of a length-delimited field in the encoded message b. It
// returns all other fields, still encoded.
func eachField(b []byte, field protowire.Number, f func(content []byte) error) (rest []byte, err error) {
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return nil, protowire.ParseError(size)
		}
		if number == field && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tagSize:])
			if err := f(content); err != nil {
				return nil, err
			}
		} else {
			rest = append(rest, b[:size]...)
		}
		b = b[size:]
	}
	return rest, nil
}

// stringField returns the value of a string field. If the field is repeated, the last value wins.
func stringField(b []byte, field protowire.Number) (string, error) {
	var last []byte
	_, err := eachField(b, field, func(content []byte) error {
		last = content
		return nil
	})
	return string(last), err
}
