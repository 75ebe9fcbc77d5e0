package store

// ReservedBytes returns the memory that is reserved for the buckets, according to each of the sums
// that the store keeps. The store must have no shared buckets, and must not be in use.
func (s *Store) ReservedBytes() map[string]int {
	rules, shards, allocated := -s.specs.bytes.Load(), 0, int(s.allocated.Load())
	for i := range s.ruleBytes {
		rules += s.ruleBytes[i].Load()
	}
	for i := range s.shards {
		sh := &s.shards[i]
		shards += sh.bytes
		allocated += int(sh.used)*reservedEntryBytes - len(sh.slots)*entryBytes
	}
	return map[string]int{"total": int(s.usedBytes.Load()), "rules": int(rules), "shards": shards, "allocations": allocated}
}

// DuringFlood calls f while the rule of d has no room for new keys.
func (s *Store) DuringFlood(d Digest, f func()) {
	flood := int64(growingLogFactor) * int64(s.maxBytes)
	s.ruleBytes.of(d).Add(flood)
	defer s.ruleBytes.of(d).Add(-flood)
	f()
}

// WithoutAnyRoom calls f while the memory has no room even for another bucket of a stored key.
func (s *Store) WithoutAnyRoom(f func()) {
	s.usedBytes.Add(int64(s.maxBytes))
	defer s.usedBytes.Add(-int64(s.maxBytes))
	f()
}

// ChangedBuckets returns the length of the lists for Changes. The store must not be in use.
func (s *Store) ChangedBuckets() (n int) {
	for i := range s.shards {
		n += len(s.shards[i].changed)
	}
	return n
}
