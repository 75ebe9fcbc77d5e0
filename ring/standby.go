package ring

import "slices"

// Standby returns the name of the standby of partition p: its owner in the table without the whole zone
// of its present owner. The result is "" in a table with one member.
//
// The first call for each zone builds the table without that zone, which takes as long as [New].
// Concurrent calls for the same zone wait. Later calls are look-ups. Most replicas need only the
// standbys of their own partitions, so New builds none of these tables.
func (t *Table) Standby(p int) string {
	owner := t.owners[p]
	zone := t.zones[owner]
	t.found[zone].Do(func() { t.findStandbys(zone) })
	if t.standbys[p] == owner {
		return ""
	}
	return t.members[t.standbys[p]].name
}

// findStandbys finds the standbys of all partitions of a zone. The remaining members keep their indexes.
func (t *Table) findStandbys(gone zone) {
	others := slices.DeleteFunc(slices.Clone(t.members), func(m member) bool { return t.zones[m.index] == gone })
	heirs, err := assign(others, maxLoad)
	if err != nil {
		return
	}
	for p, owner := range t.owners {
		if t.zones[owner] == gone {
			t.standbys[p] = heirs[p]
		}
	}
}

// zone is a set of members that may fail together. It is the index of its first member.
type zone uint16

// zonesOf returns the zone of each member. A member without a zone is a zone of its own. So is every
// member if all have the same zone.
func zonesOf(members []member, names map[string]string) []zone {
	zones, byName := make([]zone, len(members)), map[string]zone{}
	for i, m := range members {
		name := names[m.name]
		if _, isKnown := byName[name]; !isKnown || name == "" {
			byName[name] = zone(i)
		}
		zones[i] = byName[name]
	}
	if len(members) > 1 && slices.Max(zones) == 0 {
		return zonesOf(members, nil)
	}
	return zones
}
