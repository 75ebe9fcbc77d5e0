package main

import (
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/stdlib"
)

// If the user sets no sslmode, the sidecar encrypts its connection to PostgreSQL, but doesn't verify the server,
// so anybody can pose as the server. An impostor that asks for the password in clear or as MD5 learns enough
// to log in to the real server. With SCRAM, it doesn't.

// noWeakAuth is the value of the parameter require_auth that refuses to send a password in clear or as MD5.
const noWeakAuth = "!password,!md5"

var errWeakAuth = errors.New("the database asks for the password in clear or as MD5, but its certificate isn't verified, so it may be an impostor; " +
	"add sslmode=verify-full to the URL, with sslrootcert for a private CA, or let the server use scram-sha-256, or accept the risk with sslmode=require")

// guardPassword sets noWeakAuth if any of the hosts isn't verified, unless the user has set require_auth.
func guardPassword(config *pgx.ConnConfig) {
	hasUnverifiedHost := isUnverified(config.TLSConfig) ||
		slices.ContainsFunc(config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return isUnverified(f.TLSConfig) })
	if hasUnverifiedHost && config.RequireAuth == "" {
		config.RequireAuth = noWeakAuth
	}
}

// isUnverified reports whether a connection under sslmode=require accepts any certificate. With a
// root certificate, pgx verifies the server even in that mode. c is nil for a Unix socket, which needs no
// verification, because no host on the network can pose as it.
func isUnverified(c *tls.Config) bool {
	return c != nil && c.InsecureSkipVerify && c.VerifyPeerCertificate == nil
}

// databaseConnector opens connections to PostgreSQL. If a connection fails because noWeakAuth forbids sending
// the password, the connector returns errWeakAuth, which names the remedies, and sets hasRefused.
type databaseConnector struct {
	config     pgx.ConnConfig
	hasRefused atomic.Bool
}

// Connect implements driver.Connector.
func (c *databaseConnector) Connect(ctx context.Context) (driver.Conn, error) {
	// pgx reports a refusal under require_auth only as text. To recognize one, keep the protocol frontend of
	// each attempt, which remembers the method of authentication that the server has asked for.
	var frontends []*pgproto3.Frontend
	config := c.config
	config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		f := pgproto3.NewFrontend(r, w)
		frontends = append(frontends, f)
		return f
	}
	conn, err := stdlib.GetConnector(config).Connect(ctx)
	if err == nil || config.RequireAuth != noWeakAuth {
		return conn, err
	}
	if !slices.ContainsFunc(frontends, wasAskedForWeakAuth) {
		return nil, err
	}
	c.hasRefused.Store(true)
	return nil, fmt.Errorf("%w: %w", errWeakAuth, err)
}

// Driver implements driver.Connector.
func (*databaseConnector) Driver() driver.Driver { return stdlib.GetDefaultDriver() }

func wasAskedForWeakAuth(f *pgproto3.Frontend) bool {
	return f.GetAuthType() == pgproto3.AuthTypeCleartextPassword || f.GetAuthType() == pgproto3.AuthTypeMD5Password
}
