package limit

// Room is what a limit has left for a key.
type Room struct {
	Tokens int64
	Reset  int64 // when the limit has all its tokens again, in any unit of time
}

// IsTighter reports whether r has fewer tokens than other, or as many and is reset later. It chooses the
// limit that a decision, a header or a span shows.
func (r Room) IsTighter(other Room) bool {
	if r.Tokens != other.Tokens {
		return r.Tokens < other.Tokens
	}
	return r.Reset > other.Reset
}
