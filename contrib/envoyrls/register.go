package envoyrls

import (
	"context"
	"errors"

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
// server.Serve, and instead of the generated RegisterRateLimitServiceServer: Envoy copies the bytes of
// a client's header into a descriptor, and the generated code refuses a request whose strings aren't
// UTF-8. Envoy would then let that client pass.
func Register(server grpc.ServiceRegistrar, s *Service) {
	desc := rls.RateLimitService_ServiceDesc
	desc.Methods = []grpc.MethodDesc{{MethodName: "ShouldRateLimit", Handler: handle}}
	server.RegisterService(&desc, s)
}

func handle(service any, ctx context.Context, read func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	var raw emptypb.Empty // keeps all fields as unknown ones, unchecked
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

// The numbers of the fields that lead to a client's bytes.
const (
	fieldDescriptors protowire.Number = 2 // of RateLimitRequest
	fieldEntries     protowire.Number = 1 // of RateLimitDescriptor
	fieldKey         protowire.Number = 1 // of Entry
	fieldValue       protowire.Number = 2 // of Entry
)

// decodeRequest is proto.Unmarshal, but accepts any bytes in the entries.
func decodeRequest(b []byte) (*rls.RateLimitRequest, error) {
	descriptors, rest, err := cutField(b, fieldDescriptors)
	if err != nil {
		return nil, err
	}
	request := &rls.RateLimitRequest{}
	if err := proto.Unmarshal(rest, request); err != nil {
		return nil, err
	}
	for _, b := range descriptors {
		d, err := decodeDescriptor(b)
		if err != nil {
			return nil, err
		}
		request.Descriptors = append(request.Descriptors, d)
	}
	return request, nil
}

func decodeDescriptor(b []byte) (*common.RateLimitDescriptor, error) {
	entries, rest, err := cutField(b, fieldEntries)
	if err != nil {
		return nil, err
	}
	d := &common.RateLimitDescriptor{}
	if err := proto.Unmarshal(rest, d); err != nil {
		return nil, err
	}
	for _, b := range entries {
		keys, _, keyErr := cutField(b, fieldKey)
		values, _, valueErr := cutField(b, fieldValue)
		if err := errors.Join(keyErr, valueErr); err != nil {
			return nil, err
		}
		d.Entries = append(d.Entries, &common.RateLimitDescriptor_Entry{Key: last(keys), Value: last(values)})
	}
	return d, nil
}

// cutField splits an encoded message into the contents of a length-delimited field, and all other fields.
func cutField(b []byte, field protowire.Number) (contents [][]byte, rest []byte, err error) {
	for len(b) > 0 {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			return nil, nil, protowire.ParseError(size)
		}
		if number == field && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(b)
			content, _ := protowire.ConsumeBytes(b[tagSize:])
			contents = append(contents, content)
		} else {
			rest = append(rest, b[:size]...)
		}
		b = b[size:]
	}
	return contents, rest, nil
}

// last returns the value of a string field: of several, the last one counts.
func last(contents [][]byte) string {
	if len(contents) == 0 {
		return ""
	}
	return string(contents[len(contents)-1])
}
