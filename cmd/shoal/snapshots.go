package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/lib/pq"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
)

const (
	snapshotsVariable = "SHOAL_SNAPSHOTS"
	namespaceVariable = "SHOAL_SNAPSHOT_NAMESPACE"
)

// clusterConfig is cluster.ConfigFromEnv, except that SHOAL_SNAPSHOTS may be a PostgreSQL URL. Call
// release after the node has closed.
func clusterConfig(ctx context.Context) (config cluster.Config, release func(), err error) {
	location := strings.TrimSpace(os.Getenv(snapshotsVariable))
	namespace := strings.TrimSpace(os.Getenv(namespaceVariable))
	os.Unsetenv(namespaceVariable) // ConfigFromEnv would warn of it
	if !strings.Contains(location, "://") {
		if namespace != "" {
			return config, nil, fmt.Errorf("%s has no effect unless %s is a PostgreSQL URL; leave it out", namespaceVariable, snapshotsVariable)
		}
		config, err = cluster.ConfigFromEnv()
		return config, func() {}, err
	}

	os.Unsetenv(snapshotsVariable) // ConfigFromEnv takes only a directory
	config, configErr := cluster.ConfigFromEnv()
	connector, err := newConnector(location)
	if err := errors.Join(configErr, err); err != nil {
		return config, nil, err
	}
	db := sql.OpenDB(connector)
	// The default isn't the cluster's name. A renamed cluster would find no snapshots, and silently
	// reset all quotas.
	config.Snapshots, err = sqlstorage.Open(ctx, db, sqlstorage.PostgreSQL, cmp.Or(namespace, "default"))
	if err != nil {
		return config, nil, errors.Join(fmt.Errorf("%s: %w", snapshotsVariable, err), db.Close())
	}
	return config, func() { _ = db.Close() }, nil
}

func newConnector(location string) (*pq.Connector, error) {
	u, err := url.Parse(location)
	isPostgreSQL := err == nil && (u.Scheme == "postgres" || u.Scheme == "postgresql")
	if !isPostgreSQL { // err would show the password
		return nil, fmt.Errorf("%s is no valid PostgreSQL URL; give a directory, or postgres://user:password@host/database with special characters percent-encoded", snapshotsVariable)
	}
	connector, err := pq.NewConnector(u.String())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", snapshotsVariable, err)
	}
	connector.Dialer(new(databaseDialer))
	return connector, nil
}

// answerTime is how long the database may take to answer. The node waits no longer.
const answerTime = 10 * time.Second

// databaseDialer makes connections that time out. When a context ends, lib/pq only asks the server
// to cancel. If that server has vanished in a failover, saves would hang until TCP gives up.
type databaseDialer struct{}

func (d databaseDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, answerTime)
}

func (databaseDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return timedConn{conn}, nil
}

// timedConn fails unless each write has its answer within answerTime.
type timedConn struct{ net.Conn }

func (c timedConn) Write(b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(answerTime)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
