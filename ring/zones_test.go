package ring_test

import (
	"fmt"
	"testing"

	"github.com/shoal-dev/shoal/ring"
)

func TestStandbysAreInOtherZones(t *testing.T) {
	for _, zonesByMember := range []string{"aabbcc", "aaab", "ab", "aa--", "--", "aaa"} { // "-" is no zone
		var names []string
		zones, different := map[string]string{}, map[rune]bool{}
		for i, zone := range zonesByMember {
			names, different[zone] = append(names, fmt.Sprint("replica-", i)), true
			if zone != '-' {
				zones[names[i]] = string(zone)
			}
		}
		table, err := new(ring.Builder).Build(names, zones)
		if err != nil {
			t.Fatal(err)
		}
		if plain, _ := ring.New(names); plain.Hash() != table.Hash() {
			t.Errorf("%s: the zones have changed the owners", zonesByMember)
		}
		for p := range ring.Partitions {
			owner, standby := table.Owner(p), table.Standby(p)
			failTogether := zones[owner] != "" && zones[owner] == zones[standby]
			if standby == "" || standby == owner || failTogether && len(different) > 1 {
				t.Fatalf("%s: partition %d has the owner %s and the standby %q", zonesByMember, p, owner, standby)
			}
		}
	}
}
