package ratelimitfields

import (
	"math"
	"slices"

	"github.com/dunglas/httpsfv"
)

// AddPolicies adds the policies of a rule to the list of another layer. A policy replaces a policy
// with the same name.
func AddPolicies(others []string, policies string) string {
	list := parse(others...)
	if list == nil {
		return policies
	}
	for _, own := range parse(policies) {
		if i := indexOf(list, own); i >= 0 {
			list[i] = own
		} else {
			list = append(list, own)
		}
	}
	return format(list, policies)
}

// AddLimit adds an element of RateLimit to the list of another layer. The list is sorted by remaining tokens,
// but a limit that has denied the request comes first. Of two elements with one name, only the element with
// fewer remaining tokens stays.
func AddLimit(others []string, element string, denied bool) string {
	list := parse(others...)
	if list == nil {
		return element
	}
	own, err := httpsfv.UnmarshalItem([]string{element})
	if err != nil {
		return element
	}
	if i := indexOf(list, own); i >= 0 {
		if !denied && remaining(list[i]) < remaining(own) {
			own = list[i]
		}
		list = slices.Delete(list, i, i+1)
	}
	place := 0
	for !denied && place < len(list) && remaining(list[place]) <= remaining(own) {
		place++
	}
	return format(slices.Insert(list, place, own), element)
}

// parse reads a list of strings with parameters (RFC 9651, section 3.1). For anything else it returns nil,
// so that such a field is replaced. Of two elements with one name, the one with fewer remaining tokens stays.
func parse(lines ...string) (list []httpsfv.Item) {
	if len(lines) == 0 { // the usual case
		return nil
	}
	members, err := httpsfv.UnmarshalList(lines)
	if err != nil {
		return nil
	}
	for _, member := range members {
		item, _ := member.(httpsfv.Item)
		if _, isString := item.Value.(string); !isString {
			return nil
		}
		if i := indexOf(list, item); i < 0 {
			list = append(list, item)
		} else if remaining(item) < remaining(list[i]) {
			list[i] = item
		}
	}
	return list
}

// format returns the text of a list, or own if an element of another layer can't be written.
func format(list []httpsfv.Item, own string) string {
	members := make(httpsfv.List, len(list))
	for i, item := range list {
		members[i] = item
	}
	text, err := httpsfv.Marshal(members)
	if err != nil {
		return own
	}
	return text
}

// remaining returns the parameter r. An element without a valid one is far from a denial.
func remaining(item httpsfv.Item) int64 {
	value, _ := item.Params.Get("r")
	if r, ok := value.(int64); ok && r >= 0 {
		return r
	}
	return math.MaxInt64
}

// indexOf returns the place of the element with the name of item, or -1.
func indexOf(list []httpsfv.Item, item httpsfv.Item) int {
	return slices.IndexFunc(list, func(other httpsfv.Item) bool { return other.Value == item.Value })
}
