package exception_test

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
)

// A shared table and a plan's own one give each key the same changes as one table with both.
func TestTwoTablesActAsOne(t *testing.T) {
	keys := rapid.OneOf(rapid.SampledFrom([]string{"ann", "bob"}), rapid.Custom(func(t *rapid.T) string {
		address := netip.AddrFrom4([4]byte{10, 0, 0, rapid.ByteRange(0, 7).Draw(t, "address")})
		return netip.PrefixFrom(address, rapid.IntRange(28, 32).Draw(t, "bits")).Masked().String()
	}))
	rapid.Check(t, func(t *rapid.T) {
		var count int64
		draw := func(label string) (all []exception.Exception) {
			for _, key := range rapid.SliceOfN(keys, 0, 8).Draw(t, label) {
				count++
				all = append(all, exception.Exception{Key: key, Change: bucket.Change{Limits: []bucket.Limit{{Count: count}}}})
			}
			return all
		}
		shared, own := draw("shared"), draw("own")
		one, two := bucket.MustRule("api@gold", "5/hour"), bucket.MustRule("api@gold", "5/hour")
		exception.AttachTables(one, exception.NewTable(slices.Concat(shared, own)), nil)
		exception.AttachTables(two, exception.NewTable(shared), exception.NewTable(own))
		for _, key := range rapid.SliceOfN(keys, 10, 10).Draw(t, "clients") {
			found := exception.Find(two, key)
			if got, want := found.Changes(), exception.Find(one, key).Changes(); !reflect.DeepEqual(got, want) {
				t.Fatalf("Find(%q).Changes() = %v, want %v", key, got, want)
			}
			if again := exception.Find(two, key); again != found { // the node caches by this pointer
				t.Fatalf("Find(%q) = %p and then %p, want the same pointer", key, found, again)
			}
		}
	})
}
