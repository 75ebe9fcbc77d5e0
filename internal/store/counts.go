package store

// Counts counts the requests that Decide allows. Each shard has its own number, which the shard's lock
// guards. So counting is cheaper than with atomic counters. A Counts belongs to one Store.
type Counts [shardCount]int64

// count counts an allowed request, unless c is nil. As long as requests have the same Counts, the number
// stays beside the lock, so counting touches no further cache line.
func (sh *shard) count(c *Counts, partition int) {
	if c == nil {
		return
	}
	if sh.counting != c {
		if sh.counting != nil {
			sh.counting[partition%shardCount] += sh.allowed
		}
		sh.counting, sh.allowed = c, 0
	}
	sh.allowed++
}

// ReadCounts returns the number of allowed requests in c.
func (s *Store) ReadCounts(c *Counts) (allowed int64) {
	for i := range c {
		sh := s.shard(i)
		sh.mu.Lock()
		if allowed += c[i]; sh.counting == c {
			allowed += sh.allowed
		}
		sh.mu.Unlock()
	}
	return allowed
}
