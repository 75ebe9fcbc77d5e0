package sqlstorage_test

import (
	"context"
	"database/sql"
	"log"
	"os"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/sqlstorage"
)

func Example() {
	ctx := context.Background()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL")) // import _ "github.com/jackc/pgx/v5/stdlib"
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	config, err := cluster.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	config.Snapshots, err = sqlstorage.Open(ctx, db, sqlstorage.PostgreSQL, "api-production")
	if err != nil {
		log.Fatal(err)
	}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close() // saves the last changes, so close db afterwards
}
