package kindredtest_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	kindred "github.com/kindred-db/kindred/clients/go"
	"github.com/kindred-db/kindred/clients/go/kindredtest"
)

// TestServer also tests the parts of typed buckets that the conformance suite doesn't cover.
func TestServer(t *testing.T) {
	server := kindredtest.Start(t, kindred.WithTimeout(time.Minute),
		kindred.WithReadOptions(kindred.WithConflictMode(kindred.PickLatest)),
		kindred.WithResolver("merged", kindred.UnionOf[string]()))
	t.Run("siblings", func(t *testing.T) { testSiblings(t, server) })
	t.Run("expiry", func(t *testing.T) { testExpiry(t, server) })
	t.Run("codec", func(t *testing.T) { testCodec(t, server) })
	t.Run("ensure bucket", func(t *testing.T) { testEnsureBucket(t, server) })
	t.Run("write all", func(t *testing.T) { testWriteAll(t, server) })
	t.Run("JSON", func(t *testing.T) { testJSON(t, server.Client) })
	t.Run("messages", func(t *testing.T) { testMessages(t, server.Client) })
	must(t, server.Close())
	if _, err := server.Client.Get(t.Context(), "", "k"); !errors.Is(err, kindred.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func ensure(t *testing.T, server *kindredtest.Server, name string, settings kindred.BucketSettings) {
	t.Helper()
	_, err := server.Client.EnsureBucket(t.Context(), name, settings)
	must(t, err)
}

// wantValue reads a key and compares its printed value with want, which is empty for an absent key.
func wantValue[T any](t *testing.T, bucket *kindred.Bucket[T], key, want string) {
	t.Helper()
	value, found, err := bucket.Get(t.Context(), key)
	if err != nil || found != (want != "") || found && fmt.Sprint(value) != want {
		t.Errorf("%s: got %v, %v, %v; want %q", key, value, found, err, want)
	}
}

func testSiblings(t *testing.T, server *kindredtest.Server) {
	ensure(t, server, "merged", kindred.BucketSettings{})
	for _, bucket := range []string{"default", "merged"} {
		server.CreateSiblings(t, bucket, "k", []string{"b"}, []string{"a"})
	}
	plain, merged := kindred.NewBucket[[]string](server.Client, "default"), kindred.NewBucket[[]string](server.Client, "merged")
	// The client's PickLatest must not hide the conflict.
	if _, _, err := plain.Get(t.Context(), "k"); !errors.Is(err, kindred.ErrConflict) {
		t.Errorf("got %v", err)
	}
	wantValue(t, merged, "k", "[a b]")
	wantValue(t, merged.WithResolver(kindred.LastValue), "k", "[a]")
	must(t, plain.Put(t.Context(), "k", []string{"c"}))
	wantValue(t, plain, "k", "[c]")
}

func testExpiry(t *testing.T, server *kindredtest.Server) {
	increment := func(n int, _ bool) (int, error) { return n + 1, nil }
	for name, policy := range map[string]kindred.ConflictPolicy{"loose": kindred.PolicySiblings, "exact": kindred.PolicyLinearizable} {
		ensure(t, server, name, kindred.BucketSettings{ConflictPolicy: policy, DefaultTTL: 3 * time.Hour})
		bucket := kindred.NewBucket[int](server.Client, name)
		update := func(key string, expiry ...kindred.ExpiryOption) {
			_, err := bucket.Update(t.Context(), key, increment, expiry...)
			must(t, err)
		}
		update("kept")
		update("extended")
		server.AdvanceClock(t, 2*time.Hour)
		update("kept")
		update("extended", kindred.WithTTL(5*time.Hour))
		wantValue(t, bucket, "kept", "2")
		server.AdvanceClock(t, 2*time.Hour)
		wantValue(t, bucket, "kept", "")
		wantValue(t, bucket, "extended", "2")
	}
}

type hexCodec struct{}

func (hexCodec) Encode(n int64) ([]byte, error)    { return strconv.AppendInt(nil, n, 16), nil }
func (hexCodec) Decode(data []byte) (int64, error) { return strconv.ParseInt(string(data), 16, 64) }
func (hexCodec) ContentType() string               { return "text/plain" }

func testCodec(t *testing.T, server *kindredtest.Server) {
	const group = "default/numbers"
	largest := func(values []int64) (int64, error) { return slices.Max(values), nil }
	numbers := kindred.NewBucket[int64](server.Client, group).WithResolver(largest).WithCodec(hexCodec{})
	server.CreateSiblings(t, group, "a", kindred.Value{Data: []byte("ff")}, kindred.Value{Data: []byte("a")})
	wantValue(t, numbers, "a", "255")

	for event, err := range numbers.Watch(t.Context(), "", kindred.WithKey("b")) {
		must(t, err)
		if event.Kind == kindred.EventSynced {
			must(t, numbers.Put(t.Context(), "b", 26))
		} else if event.Kind == kindred.EventPut && event.Value == 26 {
			break
		} else if event.Kind != kindred.EventGap {
			t.Fatalf("got %+v", event)
		}
	}

	outside := kindred.NewBucket[int](server.Client, "default")
	must(t, outside.Put(t.Context(), "outside", 1))
	if deleted, err := numbers.DeleteAll(t.Context()); deleted != 2 || err != nil {
		t.Errorf("got %d, %v", deleted, err)
	}
	wantValue(t, numbers, "a", "")
	wantValue(t, outside, "outside", "1")
}

func testEnsureBucket(t *testing.T, server *kindredtest.Server) {
	settings := kindred.BucketSettings{
		ConflictPolicy: kindred.PolicyLastWriteWins, DefaultTTL: 1500 * time.Millisecond, Replication: 1,
		ReadLevel: kindred.LocalOne, WriteLevel: kindred.All, Durability: kindred.SyncOne, Handoff: kindred.Sloppy,
		BlindWrite: kindred.RejectIfExists, SiblingsWarn: 5, SiblingsMax: 6, ValueBytesMax: 100,
	}
	var racing sync.WaitGroup
	for range 5 {
		racing.Go(func() {
			if _, err := server.Client.EnsureBucket(t.Context(), "raced", settings); err != nil {
				t.Error(err)
			}
		})
	}
	racing.Wait()
	if created, err := server.Client.EnsureBucket(t.Context(), "raced", settings); created || err != nil {
		t.Errorf("existing bucket: %v, %v", created, err)
	}
	_, err := server.Client.EnsureBucket(t.Context(), "raced", kindred.BucketSettings{DefaultTTL: time.Second})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "ttl_ms is 1500 instead of 1000") {
		t.Errorf("mismatch: %v", err)
	}
	for name, settings := range map[string]kindred.BucketSettings{"Not valid": {}, "nanoseconds": {DefaultTTL: 60}} {
		if _, err := server.Client.EnsureBucket(t.Context(), name, settings); !errors.Is(err, kindred.ErrInvalidRequest) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func testWriteAll(t *testing.T, server *kindredtest.Server) {
	mutations := []kindred.Mutation{kindred.NewDelete("missing", "a"), kindred.NewDelete("default", "b")}
	results, err := server.Client.WriteAll(t.Context(), mutations)
	if !errors.Is(err, kindred.ErrBucketUnknown) || results[0] != nil || results[1] == nil {
		t.Errorf("got %v, %v", results, err)
	}
}

func TestStartupFailuresAreExplained(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kindred")
	t.Setenv("KINDRED_BIN", path)
	if _, err := kindredtest.New(); err == nil || !strings.Contains(err.Error(), "Install the kindred command") {
		t.Errorf("missing executable: %v", err)
	}
	must(t, os.WriteFile(path, []byte("#!/bin/sh\necho out of luck >&2\nexit 3\n"), 0o700))
	if _, err := kindredtest.New(); err == nil || !strings.Contains(err.Error(), "out of luck") {
		t.Errorf("failing executable: %v", err)
	}
}

func testJSON(t *testing.T, c *kindred.Client) {
	ctx, untyped := t.Context(), kindred.NewBucket[any](c, "default")
	expect := func(want string) {
		t.Helper()
		if got, _, err := untyped.Get(ctx, "json"); fmt.Sprint(got) != want {
			t.Errorf("got %v, %v, want %s", got, err, want)
		}
	}
	must(t, kindred.NewBucket[[]string](c, "default").Put(ctx, "json", nil))
	expect("[]")
	must(t, untyped.Put(ctx, "json", map[string]any{"id": int64(1234567890123456789), "n": 1e18, "name": "a", "note": "b"}))
	type user struct {
		Name string
		Note string `json:",omitempty"`
	}
	_, err := kindred.NewBucket[user](c, "default").Update(ctx, "json", func(user, bool) (user, error) { return user{Name: "c"}, nil })
	must(t, err)
	expect("map[id:1234567890123456789 n:1e+18 name:c]")
	if err := untyped.Put(ctx, "json", []user{{Name: "\xff"}}); !strings.Contains(fmt.Sprint(err), "$[0].Name") {
		t.Errorf("invalid UTF-8: %v", err)
	}
}

func testMessages(t *testing.T, c *kindred.Client) {
	ctx := t.Context()
	errorOf := func(_ any, err error) error { return err }
	expect := func(err, target error, text string) {
		t.Helper()
		if !errors.Is(err, target) || !strings.Contains(err.Error(), text) || strings.HasSuffix(err.Error(), " ") {
			t.Errorf("got %v, want %v with %q", err, target, text)
		}
	}
	must(t, errorOf(c.EnsureBucket(ctx, "locks", kindred.BucketSettings{ConflictPolicy: kindred.PolicyLinearizable})))
	must(t, errorOf(c.Lock(ctx, "locks", "held")))
	expect(errorOf(c.Lock(ctx, "locks", "held", kindred.WithLockWait(100*time.Millisecond))), kindred.ErrKeyExists, "is held")

	invalid, none := kindred.ErrInvalidRequest, kindred.Value{}
	expect(errorOf(c.Lock(ctx, "default", "k")), invalid, "a lock requires a linearizable bucket")
	expect(errorOf(c.CompareAndDelete(ctx, "locks", "k", kindred.IfRevision(math.MaxUint64))), invalid, "condition.revision")
	expect(errorOf(c.Put(ctx, "", "k", none, kindred.WithTTL(math.MaxInt64))), invalid, "omit")
	expect(errorOf(c.Put(ctx, "", "k", none, kindred.WithTTL(60))), invalid, "time.Second")
	expect(errorOf(c.WriteAll(ctx, []kindred.Mutation{kindred.NewPut("", "k", none, kindred.WithTTL(60))})), invalid, "time.Second")
	for _, ttl := range []time.Duration{time.Nanosecond, 500 * time.Microsecond} {
		must(t, errorOf(c.Put(ctx, "", "brief", none, kindred.WithTTL(ttl))))
	}
	pipeline := c.Pipeline()
	defer pipeline.Close()
	expect(errorOf(pipeline.Touch(ctx, "", "k", kindred.WithTTL(60)).Wait(ctx)), invalid, "time.Second")
	for _, value := range []string{"é", strings.Repeat("x", 1<<20)} {
		expect(errorOf(c.Get(metadata.AppendToOutgoingContext(ctx, "user", value), "", "k")), invalid, "outgoing metadata")
	}

	race := func(limited context.Context, name string) error {
		bucket := kindred.NewBucket[int](c, name)
		return errorOf(bucket.Update(limited, "raced", func(int, bool) (int, error) { return 1, bucket.Put(ctx, "raced", 2) }))
	}
	must(t, race(ctx, "default"))
	_, _, err := kindred.NewBucket[int](c, "default").Get(ctx, "raced")
	expect(err, kindred.ErrConflict, "WithResolver")
	limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if err := race(limited, "locks"); !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "versions") {
		t.Errorf("contended update: %v", err)
	}
	expect(&kindred.Error{Code: codes.DeadlineExceeded}, context.DeadlineExceeded, "")

	for _, err := range c.Watch("default").All(ctx) {
		if must(t, c.Close()); err != nil {
			expect(err, kindred.ErrClosed, "the client is closed")
		}
	}
}
