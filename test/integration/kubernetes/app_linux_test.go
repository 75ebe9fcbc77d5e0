//go:build root

package kubernetes

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// app is a workload in a namespace of its own.
type app struct {
	*testing.T
	namespace string
	workload  string // such as deployment/shoal
	service   string // the URL for clients
}

// newApp makes a namespace with Shoal's secret. No DNS cache knows its names yet.
func newApp(t *testing.T, workload string) app {
	a := app{T: t, namespace: "test-" + strings.ToLower(rand.Text()[:8]), workload: workload}
	a.kubectl("create", "namespace", a.namespace)
	t.Cleanup(a.remove)
	a.kubectl("label", "namespace", a.namespace, "pod-security.kubernetes.io/enforce=restricted")
	a.createSecret("shoal")
	return a
}

// apply applies a manifest in a new namespace. It returns as soon as Kubernetes calls three pods ready.
func apply(t *testing.T, workload string, manifest ...string) app {
	a := newApp(t, workload)
	a.kubectl(append([]string{"apply", "--validate=strict"}, manifest...)...)
	a.service = "http://" + a.kubectl("get", "service", "shoal", "-o", "jsonpath={.spec.clusterIP}")
	a.kubectl("wait", "--for=jsonpath={.status.readyReplicas}=3", workload, "--timeout="+program.WaitTimeout.String())
	return a
}

// deploy is the first deploy of the demo. It returns when the pods are one cluster.
func deploy(t *testing.T, workload string, manifest ...string) app {
	a := apply(t, workload, manifest...)
	a.awaitPods(3)
	passed, degraded := 0, 0
	for _, pod := range a.pods() {
		for range 10 {
			d, err := traffic.Try(urlOf(pod), "10/day", "first")
			check(t, err)
			if d.Degraded {
				degraded++
			}
			if d.Allowed {
				passed++
			}
		}
	}
	t.Logf("%d of 30 requests pass a limit of 10; %d are degraded", passed, degraded)
	if passed < 10-degraded || passed > 10+degraded {
		t.Error("the ready pods don't share the limit")
	}
	return a
}

func (a app) remove() {
	if a.Failed() {
		for _, args := range []string{"get pods -o wide", "get events", "logs -l app=shoal --all-containers --prefix --tail 15"} {
			out, err := program.Output(a.command(strings.Fields(args)...))
			a.Log(out[max(0, len(out)-8000):], err)
		}
	}
	a.kubectl("delete", a.workload, "--ignore-not-found")
	a.kubectl("delete", "pods", "--all", "--grace-period=1")
}

func (a app) command(args ...string) *exec.Cmd {
	return exec.Command("kubectl", append([]string{"--namespace", a.namespace}, args...)...)
}

func (a app) kubectl(args ...string) string {
	a.Helper()
	return program.Must(a, a.command(args...))
}

// send runs kubectl with an input.
func (a app) send(input string, args ...string) {
	a.Helper()
	cmd := a.command(args...)
	cmd.Stdin = strings.NewReader(input)
	program.Must(a, cmd)
}

func (a app) createSecret(name string) {
	a.kubectl("create", "secret", "generic", name, "--from-literal=secret="+rand.Text()+rand.Text())
}

func (a app) listPods() ([]core.Pod, error) {
	var list core.PodList
	err := traffic.GetJSON(apiProxy+"/api/v1/namespaces/"+a.namespace+"/pods?labelSelector=app%3Dshoal", &list)
	return list.Items, err
}

func (a app) pods() []core.Pod {
	a.Helper()
	pods, err := a.listPods()
	check(a.T, err)
	return pods
}

func urlOf(pod core.Pod) string { return "http://" + pod.Status.PodIP + ":8080" }

func isReady(pod core.Pod) bool {
	return pod.DeletionTimestamp == nil && len(pod.Status.ContainerStatuses) == 1 && pod.Status.ContainerStatuses[0].Ready
}

// saysReady asks the readiness probe of a replica.
func saysReady(url string) bool {
	client := traffic.Client()
	client.Timeout = time.Second
	response, err := client.Get(url + "/readyz")
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// awaitPods waits until there are exactly n pods, all are ready and know each other, and the
// Service answers.
func (a app) awaitPods(n int) {
	a.Helper()
	program.Await(a, func() error {
		pods := a.pods()
		if len(pods) != n {
			return fmt.Errorf("%d pods, want %d", len(pods), n)
		}
		for _, pod := range pods {
			if !isReady(pod) {
				return fmt.Errorf("%s is not ready", pod.Name)
			}
			if members, err := traffic.Members(urlOf(pod)); members != n {
				return fmt.Errorf("%s knows %d members, want %d: %v", pod.Name, members, n, err)
			}
		}
		if !saysReady(a.service) {
			return fmt.Errorf("the Service %s doesn't answer", a.service)
		}
		return nil
	})
}

// survives runs a subtest in which an event happens under load. Afterwards there are three pods
// again.
func (a app) survives(name string, s promise.Situation, event func(app)) {
	a.Run(name, func(t *testing.T) {
		a.T = t
		tr := traffic.Exhaust(t, a.service)
		tr.During(s, func() {
			event(a)
			a.awaitPods(3)
		})
		tr.Judge()
	})
}
