package cluster_test

import (
	"context"
	"log"
	"log/slog"
	"os"

	"github.com/shoal-dev/shoal/cluster"
)

// On Kubernetes, the pod's metadata are in environment variables.
func ExampleConfig_kubernetes() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{
		Name:      os.Getenv("POD_NAME"),
		Cluster:   os.Getenv("POD_NAMESPACE") + "/shop", // replicas of other clusters are ignored
		Bind:      "0.0.0.0:7946",
		Advertise: "[" + os.Getenv("POD_IP") + "]",
		Seeds:     []string{"shop-peers"},      // the headless Service
		Secret:    []byte(os.Getenv("SECRET")), // from: openssl rand -base64 32
		Log:       slog.Default(),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close(ctx)
}
