//go:build root

package kubernetes

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// Each manifest can be applied over each other one, and its objects are then as after a first deploy.
func testSteps(t *testing.T) {
	manifests := []string{"kubernetes.yaml", "sidecar.yaml", "fleet.yaml"}
	for _, to := range manifests {
		want := specsAfter(t, to)
		for _, from := range manifests {
			if from == to {
				continue
			}
			t.Run(from+" to "+to, func(t *testing.T) {
				for object, got := range specsAfter(t, from, to) {
					if !reflect.DeepEqual(got, want[object]) {
						t.Errorf("%s has the spec\n%v\nwant\n%v", object, got, want[object])
					}
				}
			})
		}
	}
}

// specsAfter applies manifests in turn, in a new namespace that runs no pods. It returns the specs of
// the last one's objects, without what Kubernetes chooses.
func specsAfter(t *testing.T, manifests ...string) map[string]map[string]any {
	a := newApp(t, "deployment/shoal")
	a.kubectl("create", "quota", "no-pods", "--hard=pods=0")
	var applied struct {
		Items []struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     map[string]any
		}
	}
	var output string
	for _, manifest := range manifests {
		output = a.kubectl("apply", "--validate=strict", "-f", "deploy/"+manifest, "-o", "json")
	}
	check(t, json.Unmarshal([]byte(output), &applied))
	specs := map[string]map[string]any{}
	for _, object := range applied.Items {
		for _, chosen := range []string{"clusterIP", "clusterIPs", "replicas"} {
			delete(object.Spec, chosen)
		}
		specs[object.Kind+"/"+object.Metadata.Name] = object.Spec
	}
	return specs
}

// A service that has grown applies fleet.yaml. Its counts move to the holders. No requests run
// meanwhile, because they would use the keys up again, and so hide a loss.
func testGrowthToAFleet(t *testing.T) {
	importProgram(t, "shoal:latest", "shoal", `["/shoal"]`)
	a := deploy(t, "deployment/shoal", "-f", "deploy/kubernetes.yaml")
	t.Cleanup(func() { a.kubectl("delete", "deployment/shoal-holders", "--ignore-not-found") })
	tr := traffic.Exhaust(t, a.service)
	a.kubectl("apply", "-f", smallFleet(t))
	a.awaitFleet()
	tr.Judge()
}

// smallFleet writes a copy of fleet.yaml that fits on one machine, with two holders and three askers.
func smallFleet(t *testing.T) (path string) {
	text, err := os.ReadFile("deploy/fleet.yaml")
	check(t, err)
	shrink := strings.NewReplacer("replicas: 5", "replicas: 2", "replicas: 10", "replicas: 3", `{cpu: "1", memory: 1536Mi}`, "{cpu: 100m, memory: 64Mi}")
	path = "small-fleet.yaml"
	check(t, os.WriteFile(path, []byte(shrink.Replace(string(text))), 0o644))
	return path
}

// awaitFleet waits until the pods of smallFleet have replaced all others.
func (a app) awaitFleet() {
	for _, workload := range []string{"deployment/shoal-holders", a.workload} {
		a.kubectl("rollout", "status", workload, "--timeout="+(3*program.WaitTimeout).String()) // a minute for each pod
	}
	program.AwaitTrue(a, "three askers in a fleet of five", func() bool {
		pods := a.pods()
		return len(pods) == 3 && !slices.ContainsFunc(pods, func(pod core.Pod) bool { return !traffic.HasJoined(urlOf(pod), 5) })
	})
}
