package find

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"
)

// This file asks Options.Find, which usually reads the service's database.

const (
	// nameTimeout is how long the page waits for the buckets of a customer whom the operator has named.
	nameTimeout = 5 * time.Second
	// keysTimeout is how long the page waits to learn the plans of keys that came without a name. It is
	// short, because the page also works without the answer: it then asks the operator for the plan.
	keysTimeout = time.Second
)

// targetsOfName returns the buckets that Options.Find has for the form's customer, under all rules.
func (f *Finder) targetsOfName(ctx context.Context, form url.Values) ([]Target, error) {
	customer := customerName(form)
	if customer == "" || f.Find == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, nameTimeout,
		fmt.Errorf("the service hasn't found the customer within %v; try again, or enter a part of the request instead: %w", nameTimeout, context.DeadlineExceeded))
	defer cancel()
	targets, err := f.ask(ctx, customer)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", customerField, err)
	}
	return targets, nil
}

// targetsOfKeys asks Options.Find for the plans of the derived targets. It skips those in named, which Find
// has already returned for the form's customer. A key from the top keys or from a request comes without a
// customer's name, but in many services the key is that name, so Find is called with the key. An error from
// Find usually means that the key isn't a name, so it is ignored.
func (f *Finder) targetsOfKeys(ctx context.Context, derived, named []Target) (found []Target) {
	if f.Find == nil {
		return nil
	}
	isOpen := map[Group]bool{}
	for _, t := range derived {
		isOpen[t.Group()] = t.Key != "" && !t.IsSharedByAll
	}
	for _, t := range named {
		isOpen[t.Group()] = false
	}
	ctx, cancel := context.WithTimeout(ctx, keysTimeout)
	defer cancel()
	isAsked := map[string]bool{}
	for _, t := range derived {
		if !isOpen[t.Group()] || isAsked[t.Key] {
			continue
		}
		isAsked[t.Key] = true
		targets, _ := f.ask(ctx, t.Key)
		found = append(found, slices.DeleteFunc(targets, func(own Target) bool { return own.Key != t.Key || !isOpen[own.Group()] })...)
	}
	return found
}

// ask returns the buckets of a customer as targets.
func (f *Finder) ask(ctx context.Context, customer string) (targets []Target, err error) {
	buckets, err := f.callFind(ctx, customer)
	if err != nil {
		return nil, err
	}
	for _, b := range buckets {
		if b.Rule == nil {
			return nil, errors.New("the service has no rule for this customer's plan (Options.Find returned a nil Rule); enter a part of the request instead")
		}
		targets = append(targets, Target{Bucket: b, Origin: Supplied, Input: customer, Customer: customer})
	}
	return targets, nil
}

// callFind calls Options.Find, and returns when ctx ends, even if Find ignores ctx. The goroutine of such
// a call ends when Find returns, and its result is dropped.
func (f *Finder) callFind(ctx context.Context, customer string) ([]Bucket, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var buckets []Bucket
	done := make(chan error, 1)
	go func() {
		defer func() { // net/http recovers only the handler's goroutine, so a panic here would end the service
			if cause := recover(); cause != nil {
				done <- fmt.Errorf("the service's Options.Find has panicked: %v", cause)
			}
		}()
		var err error
		buckets, err = f.Find(ctx, customer)
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, cmp.Or(context.Cause(ctx), err) // after a timeout, the cause says more than a driver's error
		}
		return buckets, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
