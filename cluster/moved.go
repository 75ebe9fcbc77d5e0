package cluster

import "github.com/shoal-dev/shoal/bucket"

// Quota is the former name of bucket.Quota.
type Quota = bucket.Quota
