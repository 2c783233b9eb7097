package kindred_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	kindred "github.com/kindred-db/kindred/clients/go"
	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// keyOf returns a key that is unique to this test run.
func keyOf(t *testing.T) string {
	return fmt.Sprint(t.Name(), "/", kindred.NewRequestID())
}

func dial(t *testing.T, opts ...kindred.Option) *kindred.Client {
	t.Helper()
	client, err := kindred.NewClient(endpoints, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// TestClusterUpdatesLoseNothing adds to one set concurrently through different nodes.
func TestClusterUpdatesLoseNothing(t *testing.T) {
	// Allow extra time on a busy machine.
	client := dial(t, kindred.WithTimeout(10*time.Second),
		kindred.WithResolver("default", kindred.UnionOf[string]()))
	key := keyOf(t)
	var all sync.WaitGroup
	var want []string
	for i := range 10 {
		item := fmt.Sprint("item", i)
		want = append(want, item)
		all.Go(func() {
			_, err := client.Update(t.Context(), "default", key, func(current *kindred.Value) (kindred.Change, error) {
				var set []string
				if current != nil {
					if err := json.Unmarshal(current.Data, &set); err != nil {
						return kindred.Keep(), err
					}
				}
				data, err := json.Marshal(append(set, item))
				return kindred.Store(kindred.Value{Data: data}), err
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	result, err := client.Update(t.Context(), "default", key, func(*kindred.Value) (kindred.Change, error) {
		return kindred.Keep(), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	if err := json.Unmarshal(result.Value.Data, &got); err != nil {
		t.Fatal(err)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestClusterSessionReadsItsWrites(t *testing.T) {
	session := dial(t).Session()
	key := keyOf(t)
	for i := range 20 {
		value := kindred.Value{Data: fmt.Append(nil, i)}
		if _, err := session.Put(t.Context(), "", key, value, kindred.WithConsistency(kindred.One)); err != nil {
			t.Fatal(err)
		}
		result, err := session.Get(t.Context(), "", key, kindred.WithConsistency(kindred.One))
		if err != nil {
			t.Fatal(err)
		}
		if found, ok := result.(*kindred.Found); !ok || string(found.Value.Data) != fmt.Sprint(i) {
			t.Fatalf("after put %d: got %+v", i, result)
		}
	}
}

func TestClusterDirectRoutingAgreesWithTheServer(t *testing.T) {
	client := dial(t, kindred.WithDirectRouting())
	for i := range 50 {
		key := fmt.Sprint(keyOf(t), i)
		replicas, err := client.Homes(t.Context(), "", key)
		if err != nil {
			t.Fatal(err)
		}
		result, err := client.Put(t.Context(), "", key, kindred.Value{}, kindred.WithConsistency(kindred.All))
		if err != nil {
			t.Fatal(err)
		}
		if len(replicas) != 3 || !slices.Contains(replicas, result.Report.Coordinator) {
			t.Errorf("%q: replicas %v, coordinator %s", key, replicas, result.Report.Coordinator)
		}
	}
}

func TestClusterErrorsHaveDetails(t *testing.T) {
	client := dial(t)
	_, err := client.Put(t.Context(), "no-such-bucket", "k", kindred.Value{})
	var e *kindred.Error
	if !errors.As(err, &e) || !errors.Is(err, kindred.ErrBucketUnknown) || e.Detail == nil || e.Outcome != kindred.OutcomeNotApplied {
		t.Errorf("unknown bucket: %+v", e)
	}
	_, err = client.Put(t.Context(), "", strings.Repeat("k", 1025), kindred.Value{})
	if !errors.As(err, &e) || !errors.Is(err, kindred.ErrTooLarge) || e.Detail.Field != "key.key" {
		t.Errorf("long key: %+v", e)
	}
}

// TestClusterREADME runs the README's example program and checks its output.
func TestClusterREADME(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile("examples/cart/main.go")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(readme), "```go\n"+string(program)+"```\n") {
		t.Error("README.md does not match examples/cart/main.go")
	}
	run := exec.Command("go", "run", "./examples/cart")
	run.Env = append(os.Environ(), "KINDRED_ENDPOINT=kindred://"+strings.Join(endpoints, ","))
	run.Stderr = os.Stderr
	output, err := run.Output()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(readme), string(output)) {
		t.Errorf("README.md does not contain the program's output:\n%s", output)
	}
}

func TestClusterEnsureBucketAcceptsQuorumForALinearizableBucket(t *testing.T) {
	settings := kindred.BucketSettings{ConflictPolicy: kindred.PolicyLinearizable, ReadLevel: kindred.Quorum, WriteLevel: kindred.Quorum}
	if _, err := dial(t, kindred.WithTimeout(time.Minute)).EnsureBucket(t.Context(), "locks", settings); err != nil {
		t.Error(err)
	}
}

// Each operation gets a new client, which hasn't learned the bucket's policy yet.
func TestClusterDefaultLevelsSkipLinearizableBuckets(t *testing.T) {
	ctx, key, one := t.Context(), keyOf(t), kindred.WithConsistency(kindred.One)
	connect := func() *kindred.Client {
		return dial(t, kindred.WithTimeout(time.Minute), kindred.WithReadOptions(one),
			kindred.WithWriteOptions(one, kindred.WithDurability(kindred.Buffered), kindred.WithHandoff(kindred.Sloppy)))
	}
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	check(connect().Put(ctx, "locks", key, kindred.Value{}))
	check(connect().Get(ctx, "locks", key))
	check(connect().Touch(ctx, "locks", key, kindred.WithTTL(time.Hour)))
	check(connect().Session().Put(ctx, "locks", key, kindred.Value{}))
	check(connect().Pipeline().Put(ctx, "locks", key, kindred.Value{}).Result())
	check(connect().Count(ctx, "locks/"+t.Name()))
	check(connect().Delete(ctx, "locks", key))
	check(connect().Counter("locks", key+"/counter").Add(ctx, 1))

	// In a mixed batch, the other buckets still use the defaults.
	want := []kindred.Consistency{kindred.Linearizable, kindred.One}
	mutations := []kindred.Mutation{kindred.NewPut("locks", key, kindred.Value{}), kindred.NewPut("", key, kindred.Value{})}
	for item := range connect().BatchWrite(ctx, mutations) {
		if item.Err != nil || item.Result.Report.Achieved != want[item.Index] {
			t.Errorf("write: %+v", item)
		}
	}
	for item := range connect().BatchGet(ctx, []kindred.Key{{Bucket: "locks", Key: key}, {Key: key}}) {
		if item.Err != nil || item.Result.ReadReport().Achieved != want[item.Index] {
			t.Errorf("read: %+v", item)
		}
	}

	if _, err := connect().Pipeline().Get(ctx, "locks", key, one).Result(); !errors.Is(err, kindred.ErrInvalidRequest) {
		t.Errorf("explicit level: %v", err)
	}
	tooMany := dial(t, kindred.WithTimeout(time.Minute), kindred.WithReadOptions(kindred.WithReplicas(4)))
	if _, err := tooMany.Get(ctx, "", key); !errors.Is(err, kindred.ErrInvalidRequest) {
		t.Errorf("invalid default in another bucket: %v", err)
	}
}

// A resultRecorder records the kinds of results that arrive on a Pipeline stream.
type resultRecorder struct {
	grpc.ClientStream
	kinds *sync.Map
}

func (r resultRecorder) RecvMsg(message any) error {
	err := r.ClientStream.RecvMsg(message)
	response, _ := message.(*kindredv1.PipelineResponse)
	for _, result := range response.GetResults() {
		r.kinds.Store(fmt.Sprintf("%T", result.GetResult()), true)
	}
	return err
}

// The callers are numerous enough to be batched, and every fourth one sends a request that the node rejects.
func TestClusterConcurrentCallsKeepTheirOwnResults(t *testing.T) {
	var kinds sync.Map
	record := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, opts...)
		return resultRecorder{stream, &kinds}, err
	}
	// On a slow machine, the nodes may reject a call as overloaded several times.
	client := dial(t, kindred.WithTimeout(time.Minute), kindred.WithAttempts(100), kindred.WithBatching(true),
		kindred.WithDialOptions(grpc.WithStreamInterceptor(record)))
	// Timing decides which calls are batched, so repeat until a get, a put, a delete, an update and a failure have been.
	for deadline, seen := time.Now().Add(2*time.Minute), 0; seen < 5 && !t.Failed(); {
		if time.Now().After(deadline) {
			t.Fatalf("only %d of 5 kinds of results were batched", seen)
		}
		callConcurrently(t, client)
		seen = 0
		for range kinds.Range {
			seen++
		}
	}
}

// putToMissingBucket returns the error of a put that took one attempt. A node asks its peers before it denies a bucket.
// If that is slow, the client resends the put, and can't know the outcome of the attempt that it abandoned.
func putToMissingBucket(ctx context.Context, client *kindred.Client, key string) (err error) {
	for range 20 {
		_, err = client.Put(ctx, "missing", key, kindred.Value{})
		if e, ok := errors.AsType[*kindred.Error](err); !ok || e.Attempts == 1 {
			break
		}
	}
	return err
}

func callConcurrently(t *testing.T, client *kindred.Client) {
	ctx, prefix := t.Context(), keyOf(t)
	var callers sync.WaitGroup
	for caller := range 64 {
		callers.Go(func() {
			key := fmt.Sprint(prefix, "/", caller)
			if caller%4 == 0 {
				_, err := client.Get(ctx, "default", key)
				rejected := putToMissingBucket(ctx, client, key)
				if err != nil || !errors.Is(rejected, kindred.ErrBucketUnknown) || errors.Is(rejected, kindred.ErrOutcomeUnknown) {
					t.Errorf("the get returned %v, and the put to a missing bucket returned %v", err, rejected)
				}
			}
			_, putErr := client.Put(ctx, "default", key, kindred.Value{Data: []byte(key)})
			sum, addErr := client.Counter("default", key+"/counter").Add(ctx, int64(caller+1))
			result, getErr := client.Get(ctx, "default", key)
			_, deleteErr := client.Delete(ctx, "default", key)
			found, ok := result.(*kindred.Found)
			if err := errors.Join(putErr, addErr, getErr, deleteErr); err != nil || !ok || string(found.Value.Data) != key || sum != int64(caller+1) {
				t.Errorf("caller %d read %v and the sum %d, with error %v", caller, result, sum, err)
			}
		})
	}
	callers.Wait()
}
