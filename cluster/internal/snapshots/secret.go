package snapshots

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
)

// secretName is the name of the blob with the secret of standalone replicas.
const secretName = "shoal-secret"

// Secret returns the secret shared by all processes that use the storage. If there is none yet, it
// saves own. It never overwrites a secret that it failed to read, because all snapshots sealed with
// that secret would be lost.
func Secret(ctx context.Context, storage Storage, own []byte) ([]byte, error) {
	secret, err := storage.Load(ctx, secretName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(secret) > 0 {
		return secret, nil
	}
	if ctx.Err() != nil { // Load returned late; another process may have saved a secret since
		return nil, ctx.Err()
	}
	if err := storage.Save(ctx, secretName, own); err != nil {
		return nil, err
	}
	return storage.Load(ctx, secretName) // another process may have saved at the same time
}

// DeleteSecret deletes the stored secret if it equals own. It is best effort, and ignores errors.
func (s *Saver) DeleteSecret(ctx context.Context, own []byte) {
	_, _ = callStorage(ctx, s, &s.deletes, secretName, func(ctx context.Context) (struct{}, error) {
		secret, err := s.Storage.Load(ctx, secretName)
		if err == nil && bytes.Equal(secret, own) {
			err = s.Storage.Delete(ctx, secretName)
		}
		return struct{}{}, err
	})
}
