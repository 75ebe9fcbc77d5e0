package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A service with one replica keeps its quotas over a deploy.
func ExampleDir() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "shoal")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	quota := bucket.MustRule("quota", "10000/month calendar")

	for range 2 {
		node, err := cluster.Start(ctx, cluster.Config{Snapshots: cluster.Dir(dir)})
		if err != nil {
			panic(err)
		}
		d, err := node.Take(ctx, quota, "alice", 6000)
		fmt.Println(d.Allowed, err)
		node.Close()
	}
	// Output:
	// true <nil>
	// false <nil>
}

// objectStorage keeps snapshots in an object storage such as S3, below a common prefix.
type objectStorage struct {
	client *objectClient
	prefix string
}

func (s objectStorage) Save(ctx context.Context, name string, data []byte) error {
	return s.client.Put(ctx, s.prefix+name, data)
}

func (s objectStorage) Load(ctx context.Context, name string) ([]byte, error) {
	data, err := s.client.Get(ctx, s.prefix+name)
	if errors.Is(err, errNoSuchKey) {
		return nil, fs.ErrNotExist
	}
	return data, err
}

func (s objectStorage) List(ctx context.Context) (names []string, err error) {
	keys, err := s.client.List(ctx, s.prefix)
	for _, key := range keys {
		names = append(names, key[len(s.prefix):])
	}
	return names, err
}

func (s objectStorage) Delete(ctx context.Context, name string) error {
	return s.client.Delete(ctx, s.prefix+name)
}

// Replicas without a disk keep their quotas in an object storage.
func ExampleStorage() {
	ctx := context.Background()
	storage := objectStorage{newObjectClient(), "production/limits/"}
	quota := bucket.MustRule("quota", "10000/month calendar")

	for range 2 {
		node, err := cluster.Start(ctx, cluster.Config{Snapshots: storage})
		if err != nil {
			panic(err)
		}
		d, err := node.Take(ctx, quota, "alice", 6000)
		fmt.Println(d.Allowed, err)
		node.Close()
	}
	// Output:
	// true <nil>
	// false <nil>
}

// objectClient stands for the client of an object storage.
type objectClient struct {
	mu      sync.Mutex
	objects map[string][]byte
}

var errNoSuchKey = errors.New("NoSuchKey")

func newObjectClient() *objectClient { return &objectClient{objects: map[string][]byte{}} }

func (c *objectClient) Put(_ context.Context, key string, data []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.objects[key] = slices.Clone(data)
	return nil
}

func (c *objectClient) Get(_ context.Context, key string) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if data, ok := c.objects[key]; ok {
		return data, nil
	}
	return nil, errNoSuchKey
}

func (c *objectClient) List(context.Context, string) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.objects)), nil
}

func (c *objectClient) Delete(_ context.Context, key string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.objects, key)
	return nil
}
