package cluster

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/store"
)

func TestConfigFaults(t *testing.T) {
	long := strings.Repeat("x", 65)
	const reachable = "reachable from other hosts; set Secret"
	const standalone = "a standalone replica has none; set Bind (SHOAL_BIND) as well, for example to \"0.0.0.0:7946\", or remove the field"
	for _, tt := range []struct {
		config Config
		want   []string // for each error, in order: the field and a part of the remedy
	}{
		{Config{Name: long}, []string{"Name", "at most 64 bytes"}},
		{Config{Name: "pod 1"}, []string{"Name", "without spaces"}},
		{Config{Name: "größe"}, []string{"Name", "printable ASCII"}},
		{Config{Name: "a\x7f"}, []string{"Name", "printable ASCII"}},
		{Config{Cluster: strings.Repeat("x", 256)}, []string{"Cluster", "at most 255 bytes"}},
		{Config{Cluster: "${POD_NAMESPACE}/shop"}, []string{"Cluster", "set the missing environment variable"}},
		{Config{Zone: "${ZONE}"}, []string{"Zone", "set the missing environment variable"}},
		{Config{Cluster: "/shop"}, []string{"Cluster", "set the missing environment variable"}},
		{Config{Cluster: "$(POD_NAMESPACE)/shop"}, []string{"Cluster", "set the missing environment variable"}},
		{Config{Cluster: "a\nb"}, []string{"Cluster", "printable ASCII"}},
		{Config{DigestKey: []byte("fifteen bytes..")}, []string{"DigestKey", "has 15 bytes; use at least 16 random bytes"}},
		{Config{MaxMemory: 1<<20 - 1}, []string{"MaxMemory", "1048576"}},
		{Config{MaxMemory: -1}, []string{"MaxMemory", "0 for 134217728"}},
		{Config{RequestTimeout: 5*time.Millisecond - 1}, []string{"RequestTimeout", "between 5ms and 10s"}},
		{Config{RequestTimeout: 10*time.Second + 1}, []string{"RequestTimeout", "between 5ms and 10s"}},
		{Config{RequestTimeout: -time.Second}, []string{"RequestTimeout", "between 5ms and 10s"}},
		{Config{Seeds: []string{"10.0.0.1:7946"}}, []string{"Seeds", "set Bind (SHOAL_BIND) as well"}},

		{Config{Bind: "7946"}, []string{"Bind", "is not host:port"}},
		{Config{Bind: "127.0.0.1"}, []string{"Bind", "is not host:port"}},
		{Config{Bind: "::1:7946"}, []string{"Bind", "in brackets: [::1]:7946 or [::1:7946]"}},
		{Config{Bind: ":7946", Insecure: true, Advertise: "fd00:77::1:7946"}, []string{"Advertise", "in brackets: [fd00:77::1]:7946 or"}},
		{Config{Bind: ":7946", Insecure: true, Advertise: "fd00:77::1:17946"}, []string{"Advertise", "such as 10.0.0.1:7946 or [fd00::1]:7946"}},
		{Config{Bind: ":7946", Insecure: true, Advertise: "7946"}, []string{"Advertise", "neither a name nor an IP"}},
		{Config{Bind: ":7946", Insecure: true, Advertise: "$(POD_IP):7946"}, []string{"Advertise", "neither a name nor an IP"}},
		{Config{Bind: ":7946", Insecure: true, Seeds: []string{"fd00::5", "fd00::5:80", "fe80::1%eth0:7946", "010.0.0.1", "10.1:7946", "[fd00:1]:7946"}}, []string{
			"Seeds[1]", "in brackets", "Seeds[2]", "in brackets", "Seeds[3]", "neither a name", "Seeds[4]", "neither a name", "Seeds[5]", "neither a name",
		}},
		{Config{Bind: "[::1]"}, []string{"Bind", "is not host:port"}},
		{Config{Bind: "127.0.0.1:"}, []string{"Bind", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1:gossip"}, []string{"Bind", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1:65536"}, []string{"Bind", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1:-1"}, []string{"Bind", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1,127.0.0.2:7946"}, []string{"Bind", "is neither a name nor an IP"}},
		{Config{Bind: "0.0.0.0:7946"}, []string{"Bind", reachable}},
		{Config{Bind: ":7946"}, []string{"Bind", "or set Insecure (SHOAL_INSECURE) if"}},
		{Config{Bind: "127.0.0.1:7946", Advertise: "192.0.2.1:7946"}, []string{"Advertise", "set Secret"}},
		{Config{Bind: "127.0.0.1:7946", Secret: []byte("fifteen bytes..")}, []string{"Secret", "at least 16"}},
		{Config{Bind: "[::]:7946"}, []string{"Bind", "bind to loopback"}},
		{Config{Bind: "10.0.0.1:7946"}, []string{"Bind", reachable}},
		{Config{Bind: "[fe80::1%eth0]:7946"}, []string{"Bind", reachable}},
		{Config{Bind: "host.internal:7946"}, []string{"Bind", "Start doesn't resolve", "Bind", reachable}},
		{Config{Bind: "host.internal:7946", Insecure: true}, []string{"Bind", `use an IP address, or use ":7946" and set Advertise`}},
		{Config{Bind: "127.0.0.1:99999"}, []string{"Bind", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "10.0.0.1"}, []string{"Advertise", "sends other hosts to 10.0.0.1:0; set Secret"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "host:7946"}, []string{"Advertise", "sends other hosts to host:7946"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "0.0.0.0:7946"}, []string{"Advertise", "remove the field"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "::ffff:0.0.0.0"}, []string{"Advertise", "no replica can be reached"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "fe80::1%eth0"}, []string{"Advertise", "no replica can be reached"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "::"}, []string{"Advertise", "no replica can be reached at ::"}},
		{Config{Bind: "127.0.0.1:0", Advertise: "10.0.0.1:http"}, []string{"Advertise", "a number from 0 to 65535"}},

		{Config{Bind: "127.0.0.1:7946", Seeds: []string{"a", "b:http"}}, []string{"Seeds[1]", "a number from 0 to 65535"}},
		{Config{Bind: "127.0.0.1:7946", Seeds: []string{"a b:7946"}}, []string{"Seeds[0]", "is neither a name nor an IP"}},
		{Config{Bind: "127.0.0.1:7946", Seeds: []string{"http://a:7946"}}, []string{"Seeds[0]", "\"http://a:7946\" is not host:port"}},
		{Config{Bind: "127.0.0.1:7946", Seeds: []string{""}}, []string{"Seeds[0]", "is not host:port"}},
		{Config{Bind: "127.0.0.1:0", Seeds: []string{"a:1", "a"}}, []string{"Seeds[1]", "a host alone if Bind has a port"}},

		{Config{Bind: "127.0.0.1:0", AcceptSecrets: [][]byte{[]byte("16 random bytes.")}}, []string{"AcceptSecrets", "requires a Secret"}},
		{Config{Bind: "127.0.0.1:0", Secret: []byte("16 random bytes."), AcceptSecrets: [][]byte{[]byte("16 random bytes.")}}, []string{"DigestKey", "set DigestKey (SHOAL_DIGEST_KEY) to the Secret before the change"}},
		{Config{Bind: "127.0.0.1:0", Secret: []byte("16 random bytes."), DigestKey: []byte("16 random bytes."), AcceptSecrets: [][]byte{[]byte("16 random bytes."), {1}}}, []string{"AcceptSecrets[1]", "has 1 bytes; use at least 16"}},
		{Config{Cluster: "", Bind: "0.0.0.0:7946", Insecure: true}, []string{"Cluster", "name the service and its environment"}},

		{Config{Secret: []byte("16 random bytes.")}, []string{"Secret", standalone}},
		{Config{Secret: []byte("16 random bytes."), DigestKey: []byte("16 random bytes."), AcceptSecrets: [][]byte{[]byte("16 random bytes.")}}, []string{"Secret", standalone, "AcceptSecrets", standalone}},
		{Config{Name: " ", Secret: make([]byte, 15), Seeds: []string{"a"}, Advertise: "x"}, []string{"Name", "", "Secret", "at least 16", "Seeds", "", "Secret", standalone, "Advertise", "set Bind"}},

		{Config{ // everything at once
			Name: " ", Cluster: "ü", DigestKey: make([]byte, 3), RequestTimeout: 1, Bind: "x", Advertise: "z", Seeds: []string{"a/b:1"},
		}, []string{"Name", "", "Cluster", "", "RequestTimeout", "", "DigestKey", "", "Bind", "", "Advertise", "", "Seeds[0]", ""}},
		{Config{Name: " ", Seeds: []string{"a"}}, []string{"Name", "", "Seeds", ""}},
	} {
		if tt.config.Cluster == "" && !slices.Contains(tt.want, "Cluster") {
			tt.config.Cluster = "test"
		}
		n, err := Start(t.Context(), tt.config)
		if err == nil {
			t.Errorf("%+v was accepted", tt.config)
			_ = n.Close()
			continue
		}
		faults := strings.Split(err.Error(), "\n")
		good := len(faults) == len(tt.want)/2
		for i := 0; good && i < len(faults); i++ {
			good = strings.HasPrefix(faults[i], "cluster: Config."+tt.want[2*i]+": ") && strings.Contains(faults[i], tt.want[2*i+1])
		}
		if !good {
			t.Errorf("Start(%+v) =\n%v\nwant %q", tt.config, err, tt.want)
		}
	}
}

func TestValidConfigs(t *testing.T) {
	for _, c := range []Config{
		{},
		{Name: strings.Repeat("x", 64), Cluster: "our api, in blue", DigestKey: []byte("16 random bytes.")},
		{RequestTimeout: 5 * time.Millisecond},
		{RequestTimeout: 10 * time.Second},
		{Bind: "127.0.0.1:0"},
		{Bind: "127.1.2.3:7946"},
		{Bind: "localhost:7946"},
		{Bind: "[::1]:7946", Seeds: []string{"::1"}},
		{Bind: "[::ffff:127.0.0.1]:7946"},
		{Bind: ":7946", Insecure: true, Advertise: "[10.0.0.1]:7946", Seeds: []string{"[10.0.0.2]", "[fd00::1:7946]", "[fd00::1]:7946", "fd00::1:a", "1:2:3:4:5:6:7:8"}},
		{Bind: "0.0.0.0:7946", Insecure: true},
		{Bind: "0.0.0.0:7946", Secret: []byte("sixteen bytes ..")},
		{Bind: ":7946", Advertise: "10.0.0.1:7946", Insecure: true},
		{Bind: "[::]:7946", Advertise: "[fd00::1]:7946", Insecure: true},
		{Bind: ":7946", Advertise: "10.0.0.1", Insecure: true},
		{Bind: ":7946", Advertise: "fd00::1", Insecure: true},
		{Bind: ":7946", Advertise: "[10.0.0.1]:7946", Insecure: true},
		{Bind: ":7946", Advertise: "api-1.internal:30946", Insecure: true},
		{Bind: "127.0.0.1:7946", Advertise: ":30946", Seeds: []string{"_gossip._tcp.api.internal"}},
	} {
		if !isLoopback(c.Bind) {
			c.Cluster = "test"
		}
		if err := c.withDefaults().validate(); err != nil {
			t.Errorf("validate(%+v) = %v, want nil", c, err)
		}
	}
}

func TestSecretsThatCanBeGuessed(t *testing.T) {
	for secret, good := range map[string]bool{
		string(make([]byte, 32)):                         false,
		strings.Repeat("x", 100):                         false,
		"abcdabcdabcdabcd":                               false,
		"changemechangeme":                               false,
		"CHANGE_ME_PLEASE":                               false,
		"your-256-bit-secret":                            false,
		"<insert your password here>":                    false,
		"supersecretsupersecret":                         false,
		"change-me-in-production":                        false,
		"changeme12345678":                               false,
		"REPLACE_WITH_RANDOM_BYTES":                      false,
		"${SHOAL_SECRET_KEY}":                            false,
		"$(SHOAL_SECRET_KEY)":                            false,
		"$(openssl rand -hex 32)":                        false,
		"/run/secrets/shoal":                             false,
		"15 random bytes":                                false,
		"exchange-meadow-lantern-frog":                   true,
		"16 random bytes.":                               true,
		"0123456789012345":                               true,
		"8f2b0c9d4e7a1635":                               true,
		"the secret of this cluster":                     true,
		"\x00\x01\x02\xff\xfe\xfd\x80\x81\x82\x83abcdef": true,
	} {
		if err := checkSecret([]byte(secret)); (err == nil) != good {
			t.Errorf("checkSecret(%q) = %v, want accepted: %t", secret, err, good)
		}
	}
	random := rand.NewChaCha8([32]byte{})
	for range 2000 {
		secret := make([]byte, 16)
		if _, err := random.Read(secret); err != nil {
			t.Fatal(err)
		}
		if err := checkSecret(secret); err != nil || looksHandwritten(secret) {
			t.Errorf("checkSecret(%q) = %v, looks handwritten: %t; want nil, false", secret, err, looksHandwritten(secret))
		}
	}
}

func TestSecretsThatLookTyped(t *testing.T) {
	for secret, warns := range map[string]bool{
		"1234567890123456": true, "abcdefghijklmnop": true, "our Password for Shoal": true, "8f2b0c9d4e7a1635": false,
	} {
		var log strings.Builder
		n, err := Start(t.Context(), Config{Bind: "127.0.0.1:0", Secret: []byte(secret), Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		n.life.advance(stopping) // leaving the cluster would only take time
		_ = n.Close()
		if text := log.String(); strings.Contains(text, "doesn't look random") != warns || strings.Contains(text, secret) {
			t.Errorf("Start() with Secret %q logged %q; want a warning: %t, and no secret", secret, text, warns)
		}
	}
}

// An environment variable that isn't set gives an empty secret, which means none.
func TestEmptySecrets(t *testing.T) {
	empty := Config{Secret: []byte{}, DigestKey: []byte{}, AcceptSecrets: [][]byte{{}}}
	start(t, empty)
	empty.Bind = "127.0.0.1:0"
	start(t, empty)
	empty.Cluster, empty.Bind = "test", "0.0.0.0:0"
	if _, err := Start(t.Context(), empty); err == nil || !strings.Contains(err.Error(), "set Secret") {
		t.Errorf("Start() beyond loopback = %v, want an error that asks for a Secret", err)
	}
}

// No verb of package fmt and no handler of log/slog prints a secret.
func TestNothingPrintsSecrets(t *testing.T) {
	const secret = "k7Qz-w9Xp+2LmV4r"
	c := Config{Bind: "127.0.0.1:0", Secret: []byte(secret), DigestKey: []byte(secret), AcceptSecrets: [][]byte{[]byte(secret)}}
	n := start(t, c)
	_ = n.Close() // fmt reads the fields of the node without a lock
	type service struct {
		Config Config
		Node   *Node
	}
	type embedded struct{ Config }
	type ambiguous struct { // has no methods String and Format
		*Config
		*Node
	}
	type unexported struct{ node *Node } // fmt calls no method, and follows the pointer for a verb such as %s
	var out bytes.Buffer
	fmt.Fprintf(&out, "%v %+[1]v %#[1]v\n", struct{ config *Config }{&c})
	faulty := c
	faulty.Bind, faulty.Secret = "", []byte(secret[:15])
	_, fault := Start(t.Context(), faulty)
	for _, v := range []any{c, &c, n, fault, embedded{c}, ambiguous{&c, n}, unexported{n}, service{c, n}, &service{c, n}, []Config{c}, map[string]any{"a": c, "b": n}} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d", "%08b", "%t"} {
			fmt.Fprintf(&out, verb+"\n", v)
		}
		text, err := json.Marshal(v)
		if err != nil {
			t.Errorf("json.Marshal(%T) = %v, want no error", v, err)
		}
		fmt.Fprintln(&out, string(text))
		slog.New(slog.NewTextHandler(&out, nil)).Info("text", "value", v)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("JSON", "value", v)
	}
	for _, form := range []string{"%s", "%x", "%v", "%d", "%08b", "%#v", "%q"} {
		if hidden := strings.Trim(fmt.Sprintf(form, []byte(secret[:15])), `[]"}`); strings.Contains(out.String(), hidden) {
			t.Errorf("%s is in\n%s", hidden, &out)
		}
	}
	if base := base64.StdEncoding.EncodeToString([]byte(secret)); strings.Contains(out.String(), base) || !strings.Contains(out.String(), n.Status().Name) {
		t.Errorf("the secret is there in base64, or the name is missing:\n%s", &out)
	}
}

func TestConfigDefaults(t *testing.T) {
	c := Config{
		Bind:  "0.0.0.0:7946",
		Seeds: []string{"a", "a:1", "10.0.0.1", "fd00::1", "[fd00::1]", "[fd00::1]:2"},
	}.withDefaults()
	want := []string{"a:7946", "a:1", "10.0.0.1:7946", "[fd00::1]:7946", "[fd00::1]:7946", "[fd00::1]:2"}
	if !slices.Equal(c.Seeds, want) {
		t.Errorf("seeds %q, want %q", c.Seeds, want)
	}
	if c.Cluster != "" || c.RequestTimeout != 250*time.Millisecond || c.Log == nil {
		t.Errorf("withDefaults() = %+v, want no Cluster, a RequestTimeout of 250ms and a Log", c)
	}
	if c := (Config{Bind: "[::1]:7946"}).withDefaults(); c.Cluster != "shoal" {
		t.Errorf("withDefaults() on loopback = %+v, want Cluster shoal", c)
	}
	if c := (Config{Bind: "localhost:7946"}).withDefaults(); c.Bind != "127.0.0.1:7946" {
		t.Errorf("withDefaults() on localhost = %+v, want Bind 127.0.0.1:7946", c)
	}
	given := Config{Seeds: []string{"a"}, Bind: "127.0.0.1:1", Cluster: "c", RequestTimeout: 4, Log: slog.Default(), Network: noNetwork{t}}
	kept := given.withDefaults()
	if kept.Cluster != "c" || kept.RequestTimeout != 4 || kept.Log != given.Log || kept.Network != given.Network {
		t.Errorf("withDefaults() = %+v, want Cluster, RequestTimeout, Log and Network unchanged", kept)
	}
	if given.Seeds[0] != "a" {
		t.Error("the caller's seeds were changed")
	}
}

func TestDigestKey(t *testing.T) {
	long := bytes.Repeat([]byte{'k'}, 1000)
	known := map[store.Key]int{}
	for i, c := range []Config{
		{Cluster: "a", Bind: "127.0.0.1:0"}, {Cluster: "b", Bind: "127.0.0.1:0"}, {}, {},
		{DigestKey: long[:16]}, {DigestKey: long[:17]}, {DigestKey: long}, {DigestKey: []byte("shoal cluster name\x00a")},
	} {
		k := c.digestKey()
		if other, taken := known[k]; taken {
			t.Errorf("configurations %d and %d have the same key", i, other)
		}
		known[k] = i
	}
	if (Config{Secret: long}).digestKey() != (Config{Secret: long[:20], DigestKey: long}).digestKey() {
		t.Error("a DigestKey equal to the former Secret changes the digests")
	}
}

// noNetwork fails the test if a socket is opened.
type noNetwork struct{ *testing.T }

func (n noNetwork) Open(bind string) (net.Listener, net.PacketConn, error) {
	n.Errorf("unexpected call of Open(%q)", bind)
	return nil, nil, net.ErrClosed
}

func (n noNetwork) Dial(_ context.Context, address string) (net.Conn, error) {
	n.Errorf("unexpected call of Dial(%q)", address)
	return nil, net.ErrClosed
}

func TestZeroConfigOpensNoSocket(t *testing.T) {
	n := start(t, Config{Network: noNetwork{t}})
	rule := bucket.MustRule("api", "2/hour")
	for i := range 3 {
		d, err := n.Take(t.Context(), rule, "alice", 1)
		if err != nil || d.Degraded || d.Allowed != (i < 2) {
			t.Errorf("call %d: Take() = %+v, %v; want allowed: %t, not degraded", i, d, err, i < 2)
		}
	}
	if m := n.Status().Members; len(m) != 1 || m[0] != (Member{Name: n.Status().Name, Partitions: 1024, Reachable: true, Agrees: true, Self: true}) {
		t.Errorf("Status().Members = %+v, want only this replica, with all partitions", m)
	}
	if !n.Ready() || !strings.HasPrefix(n.Status().Name, "standalone-") || n.Status().Address != "" || n.Locate(rule, "alice").Assigned != n.Status().Name {
		t.Errorf("ready %v, name %q, at %q, owner %q; want a ready standalone replica without an address that owns the key", n.Ready(), n.Status().Name, n.Status().Address, n.Locate(rule, "alice").Assigned)
	}
	if err := n.Close(); err != nil || n.Ready() {
		t.Errorf("Close() = %v, then Ready() = %v; want nil, false", err, n.Ready())
	}
}

// start starts a node, and closes the node at the end of the test.
func start(t testing.TB, c Config) *Node {
	t.Helper()
	if c.Log == nil { // the default logger would bury the failures of other tests
		c.Log = slog.New(warningsOnly{slog.NewTextHandler(t.Output(), nil)})
	}
	n, err := Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}
