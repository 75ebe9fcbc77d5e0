package partition

import (
	"testing"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/internal/pb"
)

// Package handoff numbers its kinds itself, so that it needs no protobuf.
func TestKindsMatchTheProtoFile(t *testing.T) {
	for kind, want := range map[handoff.Kind]string{
		handoff.Transfer: "TRANSFER", handoff.Claim: "CLAIM", handoff.Query: "QUERY",
		handoff.Accepted: "ACCEPTED", handoff.Rejected: "REJECTED", handoff.Forgotten: "FORGOTTEN",
		handoff.Consent: "CONSENT", handoff.OwnedHere: "OWNED_HERE", handoff.SendingHere: "SENDING_HERE",
		handoff.Outbid: "OUTBID", handoff.OtherView: "OTHER_VIEW",
	} {
		if got := pb.PartitionMessage_Kind(kind).String(); got != want {
			t.Errorf("kind %d is %s, want %s", kind, got, want)
		}
	}
}

func TestUnknownKindsAreSkipped(t *testing.T) {
	batch := pb.Append(nil, &pb.Batch{To: 1, Messages: []*pb.PartitionMessage{
		{Kind: 99}, {Kind: 256 + pb.PartitionMessage_TRANSFER}, {Kind: pb.PartitionMessage_QUERY},
	}})
	got, err := DecodeBatch(batch, 2, 1, 0)
	if err != nil || len(got) != 1 || got[0].Kind != handoff.Query {
		t.Errorf("got %+v, %v; want only the query", got, err)
	}
}
