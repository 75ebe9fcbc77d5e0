package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/httpmw"
)

// keyTTL is how long a replica trusts the result of a key's lookup. So a change of plan, a revoked key or a
// cancellation takes effect within this time.
const keyTTL = 5 * time.Second

// An account is a customer whom the authentication has found, with the rules of the customer's plan.
type account struct {
	id string
	plan
}

type accountKey struct{}

// sender returns the account that has sent a request. It panics outside authenticate.
func sender(r *http.Request) account { return r.Context().Value(accountKey{}).(account) }

// authenticate passes the requests with a valid API key to next.
func (s *service) authenticate(next http.Handler, keys *keyCache) http.Handler {
	check := func(w http.ResponseWriter, r *http.Request) {
		c, err := keys.customer(r.Context(), hashOfKey(r))
		if errors.Is(err, errNoCustomer) {
			http.Error(w, "Send a valid key in the header X-API-Key.", http.StatusUnauthorized)
			return
		}
		if err != nil {
			unavailable(w, err)
			return
		}
		p, err := s.planOf(c)
		if err != nil {
			unavailable(w, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), accountKey{}, account{c.id, p})))
	}

	// Each invented API key costs a database query, so an address may send only 1,000 of them a minute. But
	// customers can share an address with such a sender, and only their plans should limit them. So a key
	// that this replica knows skips the limit. A key that was issued after the replica's start isn't known
	// until its first request has passed the limit. That request gets its token back, because OnlyStatus
	// charges only responses with 401. TrustHops(1) assumes exactly one load balancer in front of the
	// service.
	hasKnownKey := func(r *http.Request) bool { return keys.knows(hashOfKey(r)) }
	invented := httpmw.New(s.limiter, httpmw.TrustHops(1)).
		Rule("invented keys", "1000/minute", httpmw.SkipIf(hasKnownKey), httpmw.OnlyStatus(http.StatusUnauthorized))
	return invented.Wrap(http.HandlerFunc(check))
}

// A keyHash is the SHA-256 hash of an API key. The service stores no key itself.
type keyHash [sha256.Size]byte

func hashOfKey(r *http.Request) keyHash { return sha256.Sum256([]byte(r.Header.Get("X-API-Key"))) }

// A keyCache remembers the valid keys and their customers, so that a customer who floods the service
// doesn't flood the database. Invented keys take no memory. A keyCache is safe for concurrent use.
type keyCache struct {
	store store
	valid sync.Map // from keyHash to cachedKey
}

type cachedKey struct {
	customer customer
	expires  time.Time
}

// newKeyCache returns a cache that already knows the given keys. Only known keys skip the limit on invented
// keys. If the cache began empty, a flood of invented keys could use up an address's limit after each deploy,
// and lock out the real customers at that address.
func newKeyCache(store store, validKeys []keyHash) *keyCache {
	k := &keyCache{store: store}
	for _, hash := range validKeys {
		k.valid.Store(hash, cachedKey{}) // expired, so the key's first request looks it up
	}
	return k
}

// knows reports whether the key was valid when it was last checked, however long ago that was.
func (k *keyCache) knows(hash keyHash) bool {
	_, ok := k.valid.Load(hash)
	return ok
}

// customer returns the customer who has the key, or errNoCustomer.
func (k *keyCache) customer(ctx context.Context, hash keyHash) (customer, error) {
	value, _ := k.valid.Load(hash)
	if cached, _ := value.(cachedKey); time.Now().Before(cached.expires) {
		return cached.customer, nil
	}
	c, err := k.store.customerByKey(ctx, hash)
	switch {
	case err == nil:
		k.valid.Store(hash, cachedKey{c, time.Now().Add(keyTTL)})
	case errors.Is(err, errNoCustomer):
		k.valid.Delete(hash)
	}
	return c, err
}
