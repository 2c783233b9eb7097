package main

import (
	"testing"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
	"github.com/kindred-db/kindred/clients/go/kindredtest"
)

func TestSessionExpires(t *testing.T) {
	server := kindredtest.Start(t)
	sessions := kindred.NewBucket[string](server.Client, "default")
	if err := sessions.Put(t.Context(), "session/7", "ann", kindred.WithTTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	server.AdvanceClock(t, 2*time.Hour)
	if _, found, err := sessions.Get(t.Context(), "session/7"); found || err != nil {
		t.Errorf("found = %v, err = %v", found, err)
	}
}
