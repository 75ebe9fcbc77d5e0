package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Dir keeps blobs as files in a directory. Save makes the directory if necessary.
type Dir string

const (
	// partSuffix marks files that are not complete.
	partSuffix = ".shoal-part"
	// partTime is the time after which no process writes to an incomplete file any more.
	partTime = time.Hour
)

// Save writes a file. After a crash of the machine the file is whole, or missing.
func (d Dir) Save(_ context.Context, name string, data []byte) error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	part := d.path(name) + partSuffix
	err := write(part, data)
	if err == nil {
		err = os.Rename(part, d.path(name))
	}
	if err != nil {
		_ = os.Remove(part) // the first error says more
		return err
	}
	return d.sync()
}

func write(path string, data []byte) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Sync(), file.Close())
}

// sync makes the new name of a file safe. Some file systems can't sync a directory, and need no sync.
func (d Dir) sync() error {
	dir, err := os.Open(string(d))
	if err != nil {
		return err
	}
	_ = dir.Sync()
	return dir.Close()
}

// Load reads a file.
func (d Dir) Load(_ context.Context, name string) ([]byte, error) {
	return os.ReadFile(d.path(name))
}

// List returns the names of all files, and removes files of crashed processes that are not complete.
func (d Dir) List(context.Context) (names []string, err error) {
	files, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), partSuffix) {
			names = append(names, file.Name())
		} else if info, err := file.Info(); err == nil && time.Since(info.ModTime()) > partTime {
			_ = os.Remove(d.path(file.Name())) // another replica may have removed the file
		}
	}
	return names, err
}

// Delete removes a file.
func (d Dir) Delete(_ context.Context, name string) error {
	err := os.Remove(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }
