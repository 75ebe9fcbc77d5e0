package store

import (
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
	"unsafe"

	"pgregory.net/rapid"
)

func TestEntriesAreSmallAndWithoutPointers(t *testing.T) {
	if size := unsafe.Sizeof(entry{}); size != entryBytes {
		t.Errorf("an entry has %d bytes, want %d", size, entryBytes)
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[entry]()) {
		switch field.Type.Kind() {
		case reflect.Struct, reflect.Int64, reflect.Uint64, reflect.Uint32:
		default:
			t.Errorf("field %s has the type %s, want a type without pointers", field.Name, field.Type)
		}
	}
}

// drawID draws one of a few ids. Most of them collide: in the middle of a table, at the end,
// where a search continues at the beginning, or at the beginning.
func drawID(t *rapid.T) Digest {
	home := rapid.SampledFrom([]uint64{0, 1 << 63, math.MaxUint64 - 40, 0xf000 << 48}).Draw(t, "home")
	return Digest{rapid.Uint64Range(0, 2).Draw(t, "hi"), home + rapid.Uint64Range(0, 12).Draw(t, "lo")}
}

func TestTableAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := &table{slots: make([]entry, rapid.IntRange(minSlots, 40).Draw(t, "slots"))}
		want := map[Digest]uint64{}
		for i := range uint64(60) {
			id := drawID(t)
			e := table.find(id)
			if _, ok := want[id]; ok != (e != nil) {
				t.Fatalf("%x is in the table: %t, want %t", id, e != nil, ok)
			}
			switch {
			case e == nil && table.hasSpace():
				table.put(entry{id: id, detail: i, spec: 1})
				want[id] = i
			case e != nil && i%2 == 0:
				table.remove(int((uintptr(unsafe.Pointer(e)) - uintptr(unsafe.Pointer(&table.slots[0]))) / entryBytes))
				delete(want, id)
			}
		}
		used := 0
		for i := range table.slots {
			if table.slots[i].spec != 0 {
				used++
			}
		}
		if used != len(want) || int(table.used) != used {
			t.Fatalf("%d entries, and used is %d, want %d", used, table.used, len(want))
		}
		for id, i := range want {
			if e := table.find(id); e == nil || e.detail != i {
				t.Fatalf("find(%x) = %+v, want the entry with value %d", id, e, i)
			}
		}
	})
}

// Slots 7, 0 and 1 are one run. remove moves only those entries back that lie behind their
// home because of the removed entry.
func TestRemoveAtTheEndOfATable(t *testing.T) {
	homes := map[rune]uint64{'a': 7, 'b': 7, 'c': 0, 'd': 2, 'e': 7, 'f': 0, 'g': 2}
	for slot, want := range map[int]string{
		7: "cedfg..b",
		0: "cedfg..a",
		1: "bedfg..a",
		2: "bcefg..a",
		3: "bcdfg..a",
		4: "bcdeg..a",
		5: "bcdef..a",
	} {
		table := &table{slots: make([]entry, 8)}
		for _, name := range "abcdefg" {
			table.put(entry{id: Digest{Lo: homes[name] << 61}, spec: uint32(name)})
		}
		if got := layout(table); got != "bcdefg.a" {
			t.Fatalf("layout() = %s, want bcdefg.a", got)
		}
		table.remove(slot)
		if layout(table) != want {
			t.Errorf("without slot %d the table is %s, want %s", slot, layout(table), want)
		}
	}
}

// layout spells a table whose specs are letters.
func layout(t *table) string {
	letters := []rune("........")
	for i, e := range t.slots {
		if e.spec != 0 {
			letters[i] = rune(e.spec)
		}
	}
	return string(letters)
}

// A client knows the digest key, and has found keys whose digests begin with the same bits.
func TestChosenDigestsAreSpread(t *testing.T) {
	const keys = 20_000
	random := rand.New(rand.NewPCG(1, 1))
	s := New(Config{Salt: random.Uint64()})
	sh := s.shard(0)
	for range keys {
		if !sh.hasSpace() {
			s.resize(sh, 0)
		}
		sh.put(entry{id: Digest{Lo: random.Uint64() >> 24}, fullAt: 1, spec: 1})
	}
	steps := 0
	for i, e := range sh.slots {
		if e.spec != 0 {
			steps += (i - sh.homeSlot(e.id) + len(sh.slots)) % len(sh.slots)
		}
	}
	if steps > 5*keys {
		t.Errorf("a search takes %d steps on average, want at most 5", steps/keys)
	}
}
