package main

import (
	"errors"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// connectCassandra creates the table, and returns a store whose prepared statements go straight to a replica at QUORUM.
func connectCassandra(endpoints []string) (store, error) {
	cluster := gocql.NewCluster(endpoints...)
	cluster.Consistency = gocql.Quorum
	cluster.Timeout = time.Minute
	cluster.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy())
	session, err := cluster.CreateSession()
	if err != nil {
		return store{}, err
	}
	for _, statement := range []string{
		"CREATE KEYSPACE IF NOT EXISTS bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE IF NOT EXISTS bench.pairs (key text PRIMARY KEY, value blob)",
	} {
		if err := session.Query(statement).Exec(); err != nil {
			return store{}, err
		}
	}
	return store{
		put: func(_, key string, value []byte) error {
			return session.Query("INSERT INTO bench.pairs (key, value) VALUES (?, ?)", key, value).Exec()
		},
		get: func(_, key string) (bool, error) {
			var value []byte
			err := session.Query("SELECT value FROM bench.pairs WHERE key = ?", key).Scan(&value)
			if errors.Is(err, gocql.ErrNotFound) {
				return false, nil
			}
			return err == nil, err
		},
	}, nil
}
