package sqlstorage

// Dialect is a kind of database.
type Dialect int

const (
	// PostgreSQL is for the drivers pgx and lib/pq.
	PostgreSQL Dialect = iota + 1
	// MySQL is for MySQL and MariaDB. A row can be as large as 4 MiB, so leave max_allowed_packet
	// at 16 MiB or more.
	MySQL
)

// Schema returns the statement that creates the table, for a migration tool. It is empty for an
// unknown Dialect.
func (d Dialect) Schema() string { return d.statements().create }

// statements holds a dialect's SQL. Each statement takes as many of the arguments namespace, name
// and data as it needs, in that order.
type statements struct{ create, save, load, list, delete string }

func (d Dialect) statements() statements {
	switch d {
	case PostgreSQL:
		return statements{
			create: createTable("namespace TEXT NOT NULL, name TEXT NOT NULL, data BYTEA NOT NULL"),
			save:   insert + "($1, $2, $3) ON CONFLICT (namespace, name) DO UPDATE SET data = excluded.data",
			load:   "SELECT data FROM shoal_snapshots WHERE namespace = $1 AND name = $2",
			list:   "SELECT name FROM shoal_snapshots WHERE namespace = $1",
			delete: "DELETE FROM shoal_snapshots WHERE namespace = $1 AND name = $2",
		}
	case MySQL:
		return statements{
			// Use VARBINARY, because VARCHAR would ignore case and trailing spaces.
			create: createTable("namespace VARBINARY(128) NOT NULL, name VARBINARY(64) NOT NULL, data LONGBLOB NOT NULL"),
			save:   insert + "(?, ?, ?) ON DUPLICATE KEY UPDATE data = VALUES(data)",
			load:   "SELECT data FROM shoal_snapshots WHERE namespace = ? AND name = ?",
			list:   "SELECT name FROM shoal_snapshots WHERE namespace = ?",
			delete: "DELETE FROM shoal_snapshots WHERE namespace = ? AND name = ?",
		}
	}
	return statements{}
}

const insert = "INSERT INTO shoal_snapshots (namespace, name, data) VALUES "

func createTable(columns string) string {
	return "CREATE TABLE IF NOT EXISTS shoal_snapshots (" + columns + ", PRIMARY KEY (namespace, name))"
}
