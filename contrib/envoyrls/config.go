package envoyrls

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// Config is a Source with a configuration in the format of envoyproxy/ratelimit. A Config is
// immutable.
//
//	domain: edge
//	descriptors:
//	  - key: remote_address          # each address has a bucket
//	    rate_limit: {unit: second, requests_per_unit: 10}
//	  - key: remote_address
//	    value: 50.0.0.5              # one address
//	    rate_limit: {unit: second, requests_per_unit: 0}
//	  - key: path
//	    value: /api/*                # each * stands for any text
//	    share_threshold: true        # all matching values share a bucket
//	    descriptors:                 # for descriptors with a further entry
//	      - key: tenant
//	        shadow_mode: true        # counts, but denies nothing
//	        rate_limit:
//	          name: tenant
//	          replaces: [{name: fair_use}]
//	          unit: minute           # second, minute, hour, day, week, month or year
//	          requests_per_unit: 600
//	  - key: internal
//	    rate_limit: {unlimited: true}
//
// For each entry, a key with the same value is tried first, then the wildcards in the order of the
// file, then the key alone. Only the descriptors below the first match are searched further.
// quota_mode and metadata are supported. detailed_metric and value_to_metric have no effect,
// because there are no metrics for descriptors.
//
// A limit is a fixed window that begins at a multiple of its length since the Unix epoch. The name
// of its rule is the same as for [Rules], such as "edge/path=%2Fapi%2F*/tenant". Usage is therefore
// kept when a limit's count changes. It also carries over to a rules file that uses "fixed
// aligned" with the same period, for values that Rules doesn't normalize. The end of a name with
// more than 256 bytes is replaced by a digest.
//
// # Settings of envoyproxy/ratelimit
//
//	SHADOW_MODE                              the option bucket.WithMode(bucket.Shadow)
//	STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT  Options.RefundDenied
//	LIMIT_RESPONSE_HEADERS_ENABLED           Options.Headers, with [RateLimitHeaders]
//	RESPONSE_DYNAMIC_METADATA_ENABLED        Options.Metadata
//	MERGE_DOMAIN_CONFIG                      always on; a repeated entry is an error
//
// There is no xDS, statsd, tracing, /json endpoint or debug port, and responses have no quota
// field. Directories aren't watched; call [Service.Use].
//
// # Differences from envoyproxy/ratelimit
//
//   - A field at the wrong level, a repeated field and a second document in a file are ignored, as
//     they are there, but the log and [Config.Warnings] name them.
//   - A value that isn't UTF-8 is treated like any other value. If it were an error, Envoy would
//     let the request pass. A request of over 512 KiB is an error. So if more than eight descriptors
//     copy a client's header, lower Envoy's max_request_headers_kb until they fit.
//   - A descriptor with a hits_addend of 0 passes until the limit is used up, not until it is
//     exceeded.
//   - Where a failure of Redis is an error, the rule's failure policy decides. By default it admits
//     a share of the limit; see bucket.WithFailurePolicy.
//   - A descriptor's own limit has a bucket for each descriptor and unit, and shares none with the
//     configured rule. With an unknown unit, the configured rule applies.
//   - A request without a domain or descriptors gets InvalidArgument, not Unknown.
//   - An entry with the key a and the value b doesn't match a configured key a_b. If it did, a client
//     could choose its rule by the value of a header.
type Config struct {
	domains  map[string]*tree
	rules    []*bucket.Rule
	warnings []error
	mode     bucket.Mode // the mode that the options give to all rules
}

// ParseConfig reads the content of one file with one domain. name is the name of the file in
// errors. All rules get the options, such as bucket.WithFailurePolicy.
// bucket.WithMode(bucket.Shadow) is the global shadow mode of envoyproxy/ratelimit, so the mode
// also applies to a descriptor's own limit. The error joins a *rules.Error, with its line, for each
// of the first 100 problems. Anything that envoyproxy/ratelimit ignores is not an error; see
// Config.Warnings.
//
// A file's size is bounded as that of a rules file; see [rules.MaxSize]. That leaves room for about 5,000
// limits. Split a larger file, and use LoadConfig.
func ParseConfig(name string, data []byte, options ...bucket.RuleOption) (*Config, error) {
	b := newBuilder(options)
	b.addFile(name, data)
	return b.config()
}

// LoadConfig reads all files that match a pattern of filepath.Glob, in the order of their names.
// It skips directories. A domain may be spread over several files. The errors are those of
// ParseConfig and of package os. A pattern that matches no file is an error.
func LoadConfig(pattern string, options ...bucket.RuleOption) (*Config, error) {
	paths, err := filepath.Glob(pattern)
	if err != nil {
		return nil, fmt.Errorf("envoyrls: %q: %w", pattern, err)
	}
	paths = slices.DeleteFunc(paths, isDir) // a Kubernetes volume contains the directory ..data
	if len(paths) == 0 {
		return nil, fmt.Errorf("envoyrls: no file matches %q", pattern)
	}
	slices.Sort(paths)
	b := newBuilder(options)
	for _, path := range paths {
		data, err := readFile(path)
		if err != nil {
			b.errs = append(b.errs, err)
			continue
		}
		b.addFile(path, data)
	}
	return b.config()
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func readFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, fmt.Errorf("envoyrls: %w", err)
	case !info.Mode().IsRegular(): // reading a pipe could block
		return nil, fmt.Errorf("envoyrls: %s is not a regular file", path)
	case info.Size() > yamltext.MaxSize:
		return nil, fmt.Errorf("envoyrls: %s is over %d MiB; split it", path, yamltext.MaxSize>>20)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("envoyrls: %w", err)
	}
	return data, nil
}

// Find implements Source.
func (c *Config) Find(domain string, entries []*common.RateLimitDescriptor_Entry) (Match, bool) {
	m, known := search(c.domains, domain, entries)
	m.fromConfig, m.configMode = true, c.mode
	return m, known
}

// Warnings returns a *rules.Error for each of the first 100 parts of the files that have no effect,
// here as in envoyproxy/ratelimit: a field at the wrong level, a repeated field, a second document, or a
// name with an invisible character. [Service.Use] logs them.
func (c *Config) Warnings() []error { return slices.Clone(c.warnings) }

// All returns the rules in the order of the files, for example to change their modes.
func (c *Config) All() iter.Seq[*bucket.Rule] { return slices.Values(c.rules) }
