package main

import (
	"context"
	"sync"

	"github.com/shoal-dev/shoal/cluster"
)

// drive is a storage that can hang as a network drive does: its calls ignore their context.
type drive struct {
	cluster.Storage
	hung sync.RWMutex // locked while the drive hangs
}

func (d *drive) wrap(s cluster.Storage) cluster.Storage {
	d.Storage = s
	return d
}

func (d *drive) await() {
	d.hung.RLock()
	defer d.hung.RUnlock()
}

func (d *drive) Save(ctx context.Context, name string, data []byte) error {
	d.await()
	return d.Storage.Save(ctx, name, data)
}

func (d *drive) Load(ctx context.Context, name string) ([]byte, error) {
	d.await()
	return d.Storage.Load(ctx, name)
}

func (d *drive) List(ctx context.Context) ([]string, error) {
	d.await()
	return d.Storage.List(ctx)
}

func (d *drive) Delete(ctx context.Context, name string) error {
	d.await()
	return d.Storage.Delete(ctx, name)
}
