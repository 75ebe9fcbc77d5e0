// Package unreadable counts the items that a reader skips. If an item from another replica or from
// a snapshot is unreadable, such as a bucket with an unknown time zone, the reader still uses all
// other items, and then returns an error of type Items.
//
//	var skipped unreadable.Items
//	for _, item := range list {
//		if err := use(item); err != nil {
//			skipped.Add(err)
//		}
//	}
//	return skipped.Err()
//
// The caller uses Split to separate that error from real failures.
package unreadable

import (
	"errors"
	"fmt"
)

// Items is an error that counts skipped items. The zero value means that none were skipped.
type Items struct {
	Count int
	Cause error // why the first item was skipped
}

// One returns the error for a single item.
func One(cause error) error { return Items{1, cause} }

// Add counts one skipped item with this cause. If cause is itself of type Items, Add counts all of its
// items. A nil cause is ignored.
func (i *Items) Add(cause error) {
	if cause == nil {
		return
	}
	more, ok := cause.(Items)
	if !ok {
		more = Items{1, cause}
	}
	if i.Count == 0 {
		i.Cause = more.Cause
	}
	i.Count += more.Count
}

// Err returns the items as an error, or nil if there are none.
func (i Items) Err() error {
	if i.Count == 0 {
		return nil
	}
	return i
}

func (i Items) Error() string { return fmt.Sprintf("%d unreadable items: %v", i.Count, i.Cause) }

// Split separates the skipped items from all other errors. err may be nil, or a result of
// errors.Join.
func Split(err error) (skipped Items, others error) {
	first, ok := errors.AsType[Items](err)
	if !ok {
		return Items{}, err
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return first, nil
	}
	for _, part := range joined.Unwrap() {
		items, other := Split(part)
		skipped.Add(items.Err())
		others = errors.Join(others, other)
	}
	return skipped, others
}
