package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Dir keeps blobs as files in a directory. Save creates the directory if necessary. Others may
// write to the directory, too: Dir follows no link out of it, and reads only regular files.
type Dir string

const (
	// partSuffix marks files that are not complete.
	partSuffix = ".shoal-part"
	// partFileTTL is the age at which an incomplete file is considered abandoned.
	partFileTTL = time.Hour

	// Load rejects files larger than an eighth of Config.MaxMemory or minFileSizeLimit, whichever
	// is more. A Dir wrapped in another Storage can't see the Config, and uses
	// defaultFileSizeLimit.
	minFileSizeLimit     = 16 << 20
	defaultFileSizeLimit = 1 << 30
)

// Save writes a file. After a crash of the machine the file is either complete or missing.
func (d Dir) Save(_ context.Context, name string, data []byte) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	// Create a new file with a random name, so that nobody can plant a link at its path.
	part, err := os.CreateTemp(string(d), name+"-*"+partSuffix)
	if err != nil {
		return err
	}
	_, err = part.Write(data)
	err = errors.Join(err, part.Sync(), part.Close())
	if err == nil {
		err = os.Rename(part.Name(), path)
	}
	if err != nil {
		_ = os.Remove(part.Name()) // best effort; the original error is more useful
		return err
	}
	return d.sync()
}

// sync flushes the directory, so that a rename survives a crash. It ignores a failed Sync, because
// some file systems neither support nor need it.
func (d Dir) sync() error {
	dir, err := os.Open(string(d))
	if err != nil {
		return err
	}
	_ = dir.Sync()
	return dir.Close()
}

// Load reads a file. If it is not a regular file, or far too large for a snapshot, the error wraps
// fs.ErrInvalid.
func (d Dir) Load(ctx context.Context, name string) ([]byte, error) {
	return boundedDir{d, defaultFileSizeLimit}.Load(ctx, name)
}

// boundedDir is a Dir that loads only files of up to maxBytes.
type boundedDir struct {
	Dir
	maxBytes int64
}

func (d boundedDir) Load(_ context.Context, name string) ([]byte, error) {
	path, err := d.path(name)
	if err != nil {
		return nil, err
	}
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: %s is not a regular file", fs.ErrInvalid, path)
	}
	if info.Size() > d.maxBytes {
		return nil, fmt.Errorf("%w: %s has %d bytes, and Config.MaxMemory allows %d", fs.ErrInvalid, path, info.Size(), d.maxBytes)
	}
	// Open and read defensively: since Lstat, the file may have been replaced by a link, a named
	// pipe, or a larger file.
	root, err := os.OpenRoot(string(d.Dir))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data := make([]byte, info.Size())
	if _, err := file.ReadAt(data, 0); err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return data, nil
}

// List returns the names of all files, and removes incomplete files left by crashed processes.
func (d Dir) List(context.Context) (names []string, err error) {
	files, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), partSuffix) {
			names = append(names, file.Name())
		} else if info, err := file.Info(); err == nil && time.Since(info.ModTime()) > partFileTTL {
			_ = os.Remove(filepath.Join(string(d), file.Name())) // another replica may have removed the file
		}
	}
	return names, err
}

// Delete removes a file.
func (d Dir) Delete(_ context.Context, name string) error {
	path, err := d.path(name)
	if err != nil {
		return err
	}
	err = os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// path returns the path of a file in the directory.
func (d Dir) path(name string) (string, error) {
	if !filepath.IsLocal(name) || filepath.Base(name) != name {
		return "", fmt.Errorf("%w: %q is not the name of a file", fs.ErrInvalid, name)
	}
	return filepath.Join(string(d), name), nil
}
