package snapshots

import (
	"context"
	"errors"
	"io/fs"
)

// secretName is the name of the blob with the secret of standalone replicas.
const secretName = "shoal-secret"

// Secret returns the secret that all processes with this Storage share. The first process saves its
// own. Secret never replaces a secret that can't be read: all snapshots would be lost with the
// former secret.
func Secret(ctx context.Context, storage Storage, own []byte) ([]byte, error) {
	secret, err := storage.Load(ctx, secretName)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(secret) > 0 {
		return secret, nil
	}
	if ctx.Err() != nil { // the answer is late, and another process may have saved since
		return nil, ctx.Err()
	}
	if err := storage.Save(ctx, secretName, own); err != nil {
		return nil, err
	}
	return storage.Load(ctx, secretName) // another process may have saved at the same time
}
