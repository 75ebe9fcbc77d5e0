package envoyrls

import (
	"fmt"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
)

// metadata describes the request for the next filters of Envoy, in the same form as
// envoyproxy/ratelimit.
func metadata(request *rls.RateLimitRequest, descriptors []descriptorState) *structpb.Struct {
	list := &structpb.ListValue{}
	for _, d := range request.Descriptors {
		list.Values = append(list.Values, structpb.NewStructValue(descriptorMetadata(d)))
	}
	fields := map[string]*structpb.Value{
		"domain":      structpb.NewStringValue(request.Domain),
		"descriptors": structpb.NewListValue(list),
	}
	if request.HitsAddend != 0 {
		fields["hitsAddend"] = structpb.NewNumberValue(float64(request.HitsAddend))
	}
	matches := &structpb.Struct{}
	for i := range descriptors {
		if desc := &descriptors[i]; desc.isDecided() && !desc.isOverLimit() {
			merge(matches, desc.Metadata)
		}
	}
	if len(matches.Fields) > 0 {
		fields["metadata"] = structpb.NewStructValue(matches)
	}
	return &structpb.Struct{Fields: fields}
}

// descriptorMetadata returns the dynamic metadata for one descriptor.
func descriptorMetadata(d *common.RateLimitDescriptor) *structpb.Struct {
	entries := &structpb.ListValue{}
	for _, e := range d.GetEntries() {
		entries.Values = append(entries.Values, structpb.NewStringValue(toValidUTF8(e.GetKey()+"="+e.GetValue())))
	}
	fields := map[string]*structpb.Value{"entries": structpb.NewListValue(entries)}
	if l := d.GetLimit(); l != nil {
		fields["limit"] = structpb.NewStringValue(fmt.Sprintf("requests_per_unit:%d unit:%s", l.RequestsPerUnit, l.Unit))
	}
	if d.GetHitsAddend() != nil {
		fields["hitsAddend"] = structpb.NewNumberValue(float64(d.HitsAddend.Value))
	}
	return &structpb.Struct{Fields: fields}
}

// merge recursively copies fields between structs, keeping those that the destination already has.
func merge(into, from *structpb.Struct) {
	for name, value := range from.GetFields() {
		old, exists := into.Fields[name]
		switch {
		case !exists:
			if into.Fields == nil {
				into.Fields = map[string]*structpb.Value{}
			}
			into.Fields[name] = proto.CloneOf(value) // a later merge may change the copy
		case old.GetStructValue() != nil:
			merge(old.GetStructValue(), value.GetStructValue())
		}
	}
}
