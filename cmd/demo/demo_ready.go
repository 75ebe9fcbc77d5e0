package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

const (
	// readyTimeout limits the wait for the replicas to form a cluster. About 0.7 s is normal.
	readyTimeout = 30 * time.Second
	maxProbeKeys = 10_000
)

func (d *demo) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("the replicas have not found each other within %v; -v shows more", readyTimeout))
	defer cancel()
	if err := pollUntil(ctx, d.hasConverged); err != nil {
		return err
	}
	d.updateBalancer()
	return nil
}

// hasConverged reports whether all replicas are ready, agree on the assignment of partitions, and
// answer each other.
func (d *demo) hasConverged() bool {
	replicas := d.liveReplicas()
	for _, r := range replicas {
		members := r.node.Status().Members
		if !r.node.Ready() || len(members) != len(replicas) || slices.ContainsFunc(members, func(m cluster.Member) bool { return !m.Agrees }) {
			return false
		}
	}
	return canReachEachOther(replicas)
}

// canReachEachOther reports whether every replica gets an answer from every owner. It peeks at one
// key per owner.
func canReachEachOther(replicas []*replica) bool {
	rule := bucket.MustRule("probe", "1/second")
	for _, key := range keyOfEachOwner(replicas, rule) {
		for _, r := range replicas {
			if decision, err := r.node.Peek(context.Background(), rule, key, 1); err != nil || decision.Degraded {
				return false
			}
		}
	}
	return true
}

func keyOfEachOwner(replicas []*replica, rule *bucket.Rule) (keys []string) {
	owners := map[string]bool{}
	for i := 0; len(owners) < len(replicas) && i < maxProbeKeys; i++ {
		key := strconv.Itoa(i)
		if owner := replicas[0].node.Locate(rule, key).Assigned; !owners[owner] {
			owners[owner] = true
			keys = append(keys, key)
		}
	}
	return keys
}
