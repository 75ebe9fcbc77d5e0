package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster/internal/settings"
	"github.com/shoal-dev/shoal/internal/opaque"
	"github.com/shoal-dev/shoal/internal/pb"
	"github.com/shoal-dev/shoal/internal/store"
)

// The list of blocks is a fixed number of places in the table of settings, so every replica has it, and it
// can't grow. An entry has the digest of its key. The owner of the key knows whether the block still holds.
const (
	maxListedBlocks = 100
	maxBlockNote    = 200 // bytes of a label or a name
	blockKeyPrefix  = "block "
)

// ErrNotListed: the list of blocks has no such entry.
var ErrNotListed = errors.New("cluster: no listed block has this ID; it may have ended")

// ListedBlock is a block that was made by BlockAndList.
type ListedBlock struct {
	ID    string // for UnblockListed
	Rule  string // the name of the rule
	Label string
	By    string
	Until time.Time

	place  string // the key in the table of settings
	text   string // of the rule
	digest store.Digest
}

// BlockAndList is Block, and adds the block to a list that all replicas have. label says whose key it is,
// and by says who has blocked it; each has at most 200 bytes. The key itself doesn't leave this replica.
//
// The list has 100 entries. If it is full, the block that ends first leaves the list, but stays in force.
func (n *Node) BlockAndList(ctx context.Context, rule *bucket.Rule, key string, d time.Duration, label, by string) error {
	if max(len(label), len(by)) > maxBlockNote {
		return fmt.Errorf("cluster: the label of a block, and the name of its author, may have %d bytes each", maxBlockNote)
	}
	if err := n.Block(ctx, rule, key, d); err != nil || d == 0 {
		return err
	}
	digest := n.digest(rule, key)
	entry := &pb.ListedBlock{
		Rule: []byte(rule.Name()), Text: []byte(rule.Text()), DigestHi: digest.Hi, DigestLo: digest.Lo,
		Label: []byte(label), By: []byte(by), Until: n.clock.Wall().Add(d).Unix() + 1,
	}
	if err := n.settings.Set(placeFor(digest, n.ListedBlocks(ctx)), pb.Append(nil, entry)); err != nil {
		return fmt.Errorf("cluster: the key is blocked, but the block isn't listed: %w", err)
	}
	return nil
}

// placeFor chooses the place for a block. The search begins at a place that depends on the digest, so that
// two replicas rarely choose the same place at the same time.
func placeFor(digest store.Digest, listed []ListedBlock) string {
	if i := slices.IndexFunc(listed, func(b ListedBlock) bool { return b.digest == digest }); i >= 0 {
		return listed[i].place
	}
	for i := range uint64(maxListedBlocks) {
		place := fmt.Sprint(blockKeyPrefix, (digest.Lo%maxListedBlocks+i)%maxListedBlocks)
		if !slices.ContainsFunc(listed, func(b ListedBlock) bool { return b.place == place }) {
			return place
		}
	}
	return listed[0].place
}

// ListedBlocks returns the listed blocks that still hold, in the order of their ends. It asks the owners
// of the keys, and returns within Config.RequestTimeout. If an owner is silent, the entry is believed.
func (n *Node) ListedBlocks(ctx context.Context) []ListedBlock {
	now := n.clock.Wall()
	blocks := n.blockEntries()
	var asking sync.WaitGroup
	for i := range blocks {
		b := &blocks[i]
		asking.Go(func() {
			rule, err := b.parseRule()
			if err != nil {
				return
			}
			if u, err := n.inspect(ctx, rule, b.digest, 0); err == nil {
				b.Until = now.Add(u.Blocked)
			}
		})
	}
	asking.Wait()
	blocks = slices.DeleteFunc(blocks, func(b ListedBlock) bool { return !b.Until.After(now) })
	slices.SortFunc(blocks, func(a, b ListedBlock) int { return cmp.Or(a.Until.Compare(b.Until), cmp.Compare(a.ID, b.ID)) })
	return slices.CompactFunc(blocks, func(a, b ListedBlock) bool { return a.ID == b.ID })
}

// ListedBlockOf returns the entry of ListedBlocks for a key, if there is one.
func (n *Node) ListedBlockOf(ctx context.Context, rule *bucket.Rule, key string) (ListedBlock, bool) {
	digest := n.digest(rule, key)
	for _, b := range n.ListedBlocks(ctx) {
		if b.digest == digest {
			return b, true
		}
	}
	return ListedBlock{}, false
}

// UnblockListed ends a listed block, on any replica and without its key. The errors are ErrNotListed and
// those of Reset.
func (n *Node) UnblockListed(ctx context.Context, id string) (err error) {
	defer n.recoverChange(&err)
	blocks := n.blockEntries()
	i := slices.IndexFunc(blocks, func(b ListedBlock) bool { return b.ID == id })
	if i < 0 {
		return ErrNotListed
	}
	rule, err := blocks[i].parseRule()
	if err != nil {
		return err
	}
	unblock := store.Request{Op: store.Block, Rule: opaque.Rule(rule).Compiled, Digest: blocks[i].digest} // for no time
	q := n.newQuestion(unblock, n.now())
	_, err = q.insist(ctx)
	return err
}

// parseRule returns the rule under which the key is blocked.
func (b *ListedBlock) parseRule() (*bucket.Rule, error) {
	rule, err := bucket.ParseRule(b.Rule, b.text)
	if err != nil {
		return nil, fmt.Errorf("cluster: the rule of a listed block: %w", err)
	}
	return rule, nil
}

// blockEntries returns all readable entries, also those of blocks that have ended.
func (n *Node) blockEntries() (blocks []ListedBlock) {
	for _, v := range n.settings.Values() {
		if !isListedBlock(v) {
			continue
		}
		var e pb.ListedBlock
		if err := proto.Unmarshal(v.Value, &e); err != nil {
			continue
		}
		blocks = append(blocks, ListedBlock{
			ID: fmt.Sprintf("%016x%016x", e.DigestHi, e.DigestLo), Rule: string(e.Rule), Label: string(e.Label), By: string(e.By),
			Until: time.Unix(e.Until, 0), place: v.Key, text: string(e.Text), digest: store.Digest{Hi: e.DigestHi, Lo: e.DigestLo},
		})
	}
	return blocks
}

func isListedBlock(v settings.Value) bool { return strings.HasPrefix(v.Key, blockKeyPrefix) }
