//go:build !unix

package bounded

import "math"

func fileLimit() uint64 { return math.MaxUint64 }
