//go:build root

// Package kubernetes runs the manifests in deploy on a real Kubernetes with one node, behind a
// DNS cache of 30 s. Clients send requests all the time, and the table of promises judges the
// answers.
//
//	bash .ci/run kubernetes       the first deploy, a rolling restart, a killed pod and a repair
//	bash .ci/nightly kubernetes   all events, Caddy with the sidecar, and each step between manifests
//
// The test needs root, etcd, containerd, nft, and conda-forge's Kubernetes, runc, CNI plugins,
// CoreDNS and Caddy on the PATH. They run as an ordinary user in a sandbox without an uplink. One
// node without control groups can't show spreading, zones, memory limits or the NetworkPolicy. The
// autoscaler gets no metrics, so it only raises a new workload to its minimum.
package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/sandbox"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

func TestMain(m *testing.M) {
	sandbox.Main(m, sandbox.Unprivileged, "Dockerfile", "Dockerfile.sidecar")
}

func TestKubernetes(t *testing.T) {
	startKubernetes(t)
	shortenDeploys(t)
	deployMain := func(t *testing.T) app { return deploy(t, "deployment/shoal", "-f", "deploy/kubernetes.yaml") }
	t.Run("everyday", func(t *testing.T) {
		a := deployMain(t)
		a.survives("rolling restart", promise.MembersChange, app.restart)
		a.survives("killed pod", promise.Crash, app.kill)
		a.crashAllPods()
		a.repair()
		a.applyAfterScaling("-f", "deploy/kubernetes.yaml")
	})
	t.Run("operations", func(t *testing.T) {
		a := deployMain(t)
		a.survives("wrong secret", promise.MembersChange, app.deployWrongSecret)
		a.survives("job", promise.MembersChange, app.runJob)
		a.survives("scaling", promise.MembersChange, app.scale)
		a.survives("eviction", promise.MembersChange, app.evict)
		a.survives("forced delete", promise.Crash, app.deleteByForce)
	})
	for i := range 3 {
		t.Run(fmt.Sprint("twice ", i+1), func(t *testing.T) {
			deployMain(t).survives("two restarts", promise.MembersChange, func(a app) {
				a.restart()
				a.restart() // the DNS cache may have only the addresses of the first pods
			})
		})
	}
	t.Run("volumes", testVolumes)
	t.Run("sidecar", testSidecar)
	t.Run("steps", testSteps)
	t.Run("fleet", testGrowthToAFleet)
}

// shortenDeploys changes the copies of the manifests, in which a deploy takes a minute for each pod.
// A faster deploy is the harder test.
func shortenDeploys(t *testing.T) {
	for _, file := range []string{"deploy/kubernetes.yaml", "deploy/sidecar.yaml"} {
		text, err := os.ReadFile(file)
		check(t, err)
		check(t, os.WriteFile(file, []byte(strings.Replace(string(text), "minReadySeconds: 60", "minReadySeconds: 2", 1)), 0o644))
	}
}

func (a app) restart() {
	a.kubectl("rollout", "restart", a.workload)
	a.kubectl("rollout", "status", a.workload, "--timeout="+program.WaitTimeout.String())
}

// kill ends a replica like kill -9, and waits until Kubernetes has started it again.
func (a app) kill() {
	pod := a.pods()[0]
	status := pod.Status.ContainerStatuses[0]
	program.Must(a, exec.Command("ctr", "-n", "k8s.io", "tasks", "kill", "-s", "KILL", strings.TrimPrefix(status.ContainerID, "containerd://")))
	a.kubectl("wait", "pod/"+pod.Name, fmt.Sprint("--for=jsonpath={.status.containerStatuses[0].restartCount}=", status.RestartCount+1), "--timeout="+program.WaitTimeout.String())
}

// crashAllPods replaces all pods with ones that exit at their start.
func (a app) crashAllPods() {
	a.kubectl("scale", a.workload, "--replicas=0")
	a.kubectl("patch", a.workload, "--type=json", "-p", `[{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "-bad-flag"}]`)
	a.kubectl("rollout", "status", a.workload, "--timeout="+program.WaitTimeout.String())
	a.kubectl("scale", a.workload, "--replicas=3")
	hasNotCrashed := func(pod core.Pod) bool {
		statuses := pod.Status.ContainerStatuses
		return pod.DeletionTimestamp != nil || len(statuses) == 0 || statuses[0].RestartCount == 0
	}
	program.AwaitTrue(a, "three crashing pods", func() bool {
		pods := a.pods()
		return len(pods) == 3 && !slices.ContainsFunc(pods, hasNotCrashed)
	})
}

// repair applies the manifest again. Kubernetes starts the second new pod only when the first one
// is ready, so that one must not wait for others.
func (a app) repair() {
	began := time.Now()
	a.kubectl("apply", "-f", "deploy/kubernetes.yaml")
	program.AwaitTrue(a, "an answer of the service", func() bool { return saysReady(a.service) })
	a.Logf("the service answers %.0f s after the repair", time.Since(began).Seconds())
	a.awaitPods(3)
}

// applyAfterScaling adds a replica, as the autoscaler would, and applies the manifest again. The
// number of replicas must stay.
func (a app) applyAfterScaling(manifest ...string) {
	a.kubectl("scale", a.workload, "--replicas=4")
	a.kubectl(append([]string{"apply"}, manifest...)...)
	if got := a.kubectl("get", a.workload, "-o", "jsonpath={.spec.replicas}"); got != "4" {
		a.Errorf("after an apply, %s has %s replicas, want 4", a.workload, got)
	}
}

func (a app) scale() {
	a.kubectl("scale", a.workload, "--replicas=6")
	a.awaitPods(6)
	a.kubectl("scale", a.workload, "--replicas=3")
}

func (a app) evict() {
	name := a.pods()[0].Name
	a.send(fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, name),
		"create", "--raw", "/api/v1/namespaces/"+a.namespace+"/pods/"+name+"/eviction", "-f", "-")
}

// deleteByForce starts the next pod while the old process still runs.
func (a app) deleteByForce() {
	a.kubectl("delete", "pod", a.pods()[0].Name, "--force", "--grace-period=0")
}

// deployWrongSecret waits until Kubernetes gives the deploy up. The old pods must still be there.
func (a app) deployWrongSecret() {
	old := a.pods()
	a.createSecret("wrong")
	a.kubectl("patch", a.workload, "-p", `{"spec": {"progressDeadlineSeconds": 20,
		"template": {"spec": {"volumes": [{"name": "secret", "secret": {"secretName": "wrong"}}]}}}}`)
	a.kubectl("wait", a.workload, "--for=condition=Progressing=false", "--timeout="+program.WaitTimeout.String())
	pods := a.pods()
	for _, pod := range pods {
		isOld := slices.ContainsFunc(old, func(o core.Pod) bool { return o.Name == pod.Name })
		if isReady(pod) != isOld || pod.Status.Phase != core.PodRunning {
			a.Errorf("%s: old %t, ready %t, phase %s; want all pods running, and only the old ones ready", pod.Name, isOld, isReady(pod), pod.Status.Phase)
		}
	}
	if len(pods) != len(old)+1 {
		a.Errorf("%d pods, want the old ones and one more", len(pods))
	}
	a.kubectl("patch", a.workload, "-p", `{"spec": {"progressDeadlineSeconds": 600}}`)
	a.kubectl("rollout", "undo", a.workload)
}

// runJob starts a Job with AskOnly, uses up some keys through it, and lets it vanish.
func (a app) runJob() {
	var deployment apps.Deployment
	check(a.T, json.Unmarshal([]byte(a.kubectl("get", a.workload, "-o", "json")), &deployment))
	spec := deployment.Spec.Template.Spec
	spec.RestartPolicy = core.RestartPolicyNever
	spec.Containers[0].Env = append(spec.Containers[0].Env, core.EnvVar{Name: "SHOAL_ASK_ONLY", Value: "true"})
	text, err := json.Marshal(spec)
	check(a.T, err)
	a.send(`{"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job"},
		"spec": {"backoffLimit": 0, "template": {"spec": `+string(text)+`}}}`, "create", "-f", "-")
	a.kubectl("wait", "job/job", "--for=jsonpath={.status.ready}=1", "--timeout="+program.WaitTimeout.String())
	status := strings.Fields(a.kubectl("get", "pods", "-l", "job-name=job", "-o",
		"jsonpath={.items[0].status.podIP} {.items[0].status.containerStatuses[0].containerID}"))

	tr := traffic.Exhaust(a.T, "http://"+status[0]+":8080")
	program.Must(a, exec.Command("ctr", "-n", "k8s.io", "tasks", "kill", "-s", "KILL", strings.TrimPrefix(status[1], "containerd://")))
	a.awaitPods(3)
	tr.SwitchTo(a.service)
	tr.Judge()
}

// With the variant for snapshots, all pods are deleted at once, and nothing is forgotten.
func testVolumes(t *testing.T) {
	text, err := os.ReadFile("deploy/kustomization.yaml")
	check(t, err)
	check(t, os.WriteFile("deploy/kustomization.yaml", []byte(strings.Replace(string(text), "# components:", "components:", 1)), 0o644))
	for i := range 3 {
		dir := fmt.Sprint("/var/lib/volume-", i)
		check(t, errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, 65532, 65532)))
		app{T: t, namespace: "default"}.send(fmt.Sprintf(`{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "volume-%d"},
			"spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": %q}}}`, i, dir), "create", "-f", "-")
	}
	a := deploy(t, "statefulset/shoal", "-k", "deploy")
	tr := traffic.Exhaust(t, a.service)
	a.kubectl("delete", "pods", "-l", "app=shoal", "--wait=false") // kubectl can wait for ever if a new pod has the same name
	a.awaitPods(3)
	tr.Judge()
	a.applyAfterScaling("-k", "deploy")
}
