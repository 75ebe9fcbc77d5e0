//go:build programs

package jobqueues_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/examples/parts/jobqueues"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/waittest"
	"github.com/shoal-dev/shoal/test/integration/internal/postgres"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// Without AdmitJob, all jobs start at once. Each call then waits 12 s, so no job gets to its third.
const (
	backlogJobs = 240
	jobTimeout  = 20 * time.Second
)

func TestRiverWorksOffABacklog(t *testing.T) {
	t.Parallel()
	runRiver(t, jobqueues.RiverConfig(setup.Node(t, cluster.Config{})), startProvider(t, 0), backlogJobs)
}

// The slots allow half of the rate. Without a slot for each job, the calls would queue for the
// transport's slots until their jobs time out.
func TestRiverUnderAConcurrencyLimit(t *testing.T) {
	t.Parallel()
	node := setup.Node(t, cluster.Config{})
	config := jobqueues.RiverConfig(node)
	config.Workers = river.NewWorkers()
	river.AddWorker(config.Workers, jobqueues.NewSlotWorker(node))
	runRiver(t, config, startProvider(t, time.Second), 90)
}

// runRiver works off a backlog.
func runRiver(t *testing.T, config *river.Config, p *provider, jobs int) {
	ctx := t.Context()
	pool, err := pgxpool.New(ctx, postgres.New(t).URL("root"))
	setup.Must(t, err)
	defer pool.Close()
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	setup.Must(t, err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	setup.Must(t, err)

	config.JobTimeout = jobTimeout
	client, err := river.NewClient(riverpgxv5.New(pool), config)
	setup.Must(t, err)
	for _, args := range p.jobs(jobs) {
		_, err := client.Insert(ctx, args, nil)
		setup.Must(t, err)
	}
	setup.Must(t, client.Start(ctx))
	defer client.StopAndCancel(ctx)

	count := func(condition string) (n int) {
		setup.Must(t, pool.QueryRow(ctx, "SELECT count(*) FROM river_job WHERE "+condition).Scan(&n))
		return n
	}
	program.AwaitTrue(t, "all jobs to be done", func() bool {
		if failed := count("errors IS NOT NULL OR attempt > 1"); failed > 0 {
			t.Fatalf("%d jobs have used an attempt, want 0", failed)
		}
		return count("state = 'completed'") == jobs
	})
	if count("metadata ? 'snoozes'") == 0 {
		t.Error("no job was postponed, so the backlog is too short")
	}
	p.wantEachCallOnce(t, jobs)
}

func TestAsynqWorksOffABacklog(t *testing.T) {
	t.Parallel()
	if postponed := runAsynq(t, backlogJobs, asynq.Timeout(jobTimeout)); postponed == 0 {
		t.Error("no task was postponed, so the backlog is too short")
	}
}

// asynq would archive a task without retries if it were postponed.
func TestAsynqRunsALastTry(t *testing.T) {
	t.Parallel()
	runAsynq(t, 40, asynq.MaxRetry(0))
}

// runAsynq works off a backlog, and returns how often a task was postponed.
func runAsynq(t *testing.T, tasks int, option asynq.Option) (postponed int64) {
	p, redis := startProvider(t, 0), asynq.RedisClientOpt{Network: "unix", Addr: program.StartRedis(t)}
	client := asynq.NewClient(redis)
	defer client.Close()
	for _, args := range p.jobs(tasks) {
		payload, err := json.Marshal(args)
		setup.Must(t, err)
		_, err = client.Enqueue(asynq.NewTask("sync", payload), option, asynq.Retention(time.Hour))
		setup.Must(t, err)
	}

	var putBack atomic.Int64
	config := jobqueues.AsynqConfig()
	config.LogLevel = asynq.WarnLevel
	config.ErrorHandler = asynq.ErrorHandlerFunc(func(context.Context, *asynq.Task, error) { putBack.Add(1) })
	server := asynq.NewServer(redis, config)
	setup.Must(t, server.Start(jobqueues.NewSyncHandler(setup.Node(t, cluster.Config{}))))
	defer server.Shutdown()

	inspector := asynq.NewInspector(redis)
	defer inspector.Close()
	program.AwaitTrue(t, "all tasks to be done", func() bool {
		queue, err := inspector.GetQueueInfo("default")
		setup.Must(t, err)
		if queue.FailedTotal > 0 || queue.Archived > 0 {
			t.Fatalf("%d tries have failed, and %d tasks are archived; want neither", queue.FailedTotal, queue.Archived)
		}
		return queue.Completed == tasks
	})
	p.wantEachCallOnce(t, tasks)
	return putBack.Load()
}

// provider accepts all calls, on a real server.
type provider struct {
	waittest.Provider
	url string
}

func startProvider(t *testing.T, callLength time.Duration) *provider {
	p := &provider{Provider: waittest.Provider{Work: callLength}}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func (p *provider) jobs(count int) (jobs []jobqueues.SyncArgs) {
	for i := range count {
		jobs = append(jobs, jobqueues.SyncArgs{Account: "acme", URL: fmt.Sprint(p.url, "/orders/", i)})
	}
	return jobs
}

func (p *provider) wantEachCallOnce(t *testing.T, jobs int) {
	t.Helper()
	paths := map[string]bool{}
	for _, call := range p.Accepted.Calls() {
		paths[call.Path] = true
	}
	if len(paths) != 3*jobs || p.Accepted.Len() != 3*jobs {
		t.Errorf("the provider got %d calls for %d paths, want one for each of %d", p.Accepted.Len(), len(paths), 3*jobs)
	}
}
