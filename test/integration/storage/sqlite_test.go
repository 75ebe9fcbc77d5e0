//go:build programs && libsqlite3

package storage

import _ "github.com/mattn/go-sqlite3"
