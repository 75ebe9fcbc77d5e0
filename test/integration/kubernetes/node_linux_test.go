//go:build root

package kubernetes

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// network makes a bridge for the pods, without an uplink. The idle link keeps the bridge up, and
// the default route is for the addresses of Services.
const network = `
for dir in /var/log /opt /usr/libexec; do mount -t tmpfs none $dir; done
if [ -e /etc/resolv.conf ]; then mount --bind resolv.conf /etc/resolv.conf; fi
hostname node
ip link add cni0 address 02:00:00:00:00:01 up type bridge
ip addr add 10.244.0.1/24 dev cni0
ip link add idle0 type veth peer name idle1
ip link set idle0 master cni0 up
ip link set idle1 up
ip route add default dev cni0
sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1`

// configs are the files of the programs. $DIR, $CNI and $TOKEN are replaced.
var configs = map[string]string{
	"resolv.conf": "",
	"tokens.csv":  "$TOKEN,admin,1,system:masters",
	"kubeconfig": `{"apiVersion": "v1", "kind": "Config", "current-context": "c",
		"contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
		"clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": true}}],
		"users": [{"name": "u", "user": {"token": "$TOKEN"}}]}`,
	"cni/pods.conflist": `{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0",
		"isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}`,
	"containerd.toml": `version = 2
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:1"
		disable_cgroup = true
		disable_apparmor = true
		restrict_oom_score_adj = true
		containerd.snapshotter = "native"
		cni.bin_dir = "$CNI"
		cni.conf_dir = "$DIR/cni"`,
	"kubelet.json": `{"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
		"featureGates": {"KubeletInUserNamespace": true}, "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
		"cgroupsPerQOS": false, "enforceNodeAllocatable": [], "failSwapOn": false, "localStorageCapacityIsolation": false,
		"evictionHard": {"memory.available": "1Mi"}, "imageGCHighThresholdPercent": 100, "makeIPTablesUtilChains": false,
		"clusterDNS": ["10.244.0.1"], "clusterDomain": "cluster.local", "resolvConf": "$DIR/resolv.conf",
		"authentication": {"webhook": {"enabled": false}, "anonymous": {"enabled": true}}, "authorization": {"mode": "AlwaysAllow"}}`,
	// Like NodeLocal DNSCache, CoreDNS keeps each answer for 30 s, including "no such name".
	"Corefile": `.:53 {
		kubernetes cluster.local {
			kubeconfig $DIR/kubeconfig c
			ttl 30
		}
		cache 30
	}`,
}

// apiProxy leads to the API server without credentials. Polling with kubectl would take much CPU
// time.
const apiProxy = "http://127.0.0.1:8001"

// startKubernetes starts a Kubernetes with one node, which has the image of the demo.
func startKubernetes(t *testing.T) {
	writeConfigs(t)
	program.Must(t, exec.Command("sh", "-ec", network))
	start := func(line string) {
		words := strings.Fields(line)
		program.Start(t, exec.Command(words[0], words[1:]...))
	}
	await := func(line string) {
		program.Await(t, func() error {
			time.Sleep(400 * time.Millisecond) // each attempt starts a large program
			_, err := program.Output(exec.Command("sh", "-c", line))
			return err
		})
	}
	start("etcd --data-dir /var/lib/etcd")
	start("containerd --config containerd.toml")
	start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address 10.244.0.1
		--kubelet-preferred-address-types InternalIP --token-auth-file tokens.csv --authorization-mode RBAC
		--service-cluster-ip-range 10.96.0.0/24 --service-account-issuer https://node
		--service-account-key-file accounts.key --service-account-signing-key-file accounts.key`)
	await("ctr version")
	importProgram(t, "shoal-demo:latest", "demo", `["/demo"]`)
	// The first process of a pod only has to wait. A standalone replica without clients does that.
	importProgram(t, "localhost/pause:1", "demo", `["/demo", "replica", "-bind=", "-http", "127.0.0.1:0", "-linger", "0s"]`)
	await("kubectl get --raw /readyz")
	start("kubectl proxy --port 8001")
	start("kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --service-account-private-key-file accounts.key")
	start("kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0")
	start("kubelet --kubeconfig kubeconfig --config kubelet.json --node-ip 10.244.0.1")
	start("coredns -conf Corefile")
	await("kubectl wait --for=condition=Ready node/node --timeout=5s")
	start(`kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0
		--conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0`)
}

func writeConfigs(t *testing.T) {
	dir, err := os.Getwd()
	check(t, err)
	kubelet, err := exec.LookPath("kubelet")
	check(t, err)
	fill := strings.NewReplacer("$DIR", dir, "$CNI", filepath.Join(kubelet, "../../lib/cni"), "$TOKEN", rand.Text())
	check(t, os.MkdirAll("cni", 0o755))
	for name, text := range configs {
		check(t, os.WriteFile(name, []byte(fill.Replace(text)+"\n"), 0o644))
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	check(t, os.WriteFile("accounts.key", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), 0o600))
	t.Setenv("KUBECONFIG", filepath.Join(dir, "kubeconfig"))
}

// importProgram gives containerd an image like those of the Dockerfiles in deploy.
func importProgram(t *testing.T, name, file, entrypoint string) {
	content, err := os.ReadFile("image/" + file)
	check(t, err)
	importImage(t, name, map[string][]byte{file: content}, `"Entrypoint": `+entrypoint)
}

// importImage gives containerd an image. config has fields of its configuration in JSON.
func importImage(t *testing.T, name string, files map[string][]byte, config string) {
	layer := archive(t, files)
	cmd := exec.Command("ctr", "-n", "k8s.io", "images", "import", "--snapshotter", "native", "-")
	cmd.Stdin = bytes.NewReader(archive(t, map[string][]byte{
		"layer.tar":     layer,
		"manifest.json": fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name),
		"config.json": fmt.Appendf(nil, `{"architecture": %q, "os": "linux", "config": {"User": "65532:65532", %s},
			"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, config, sha256.Sum256(layer)),
	}))
	program.Must(t, cmd)
}

func archive(t *testing.T, files map[string][]byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, data := range files {
		check(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))}))
		_, err := w.Write(data)
		check(t, err)
	}
	check(t, w.Close())
	return b.Bytes()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
