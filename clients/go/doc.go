// Package kindred is the Go client for Kindred, a Dynamo-style key-value store with a gRPC API.
//
// A [Client] reads and writes keys through any node of a cluster. Create one with [Connect], [FromEnv] or [NewClient].
// A [Bucket] stores values of one type, as JSON by default:
//
//	client, err := kindred.Connect("kindred://127.0.0.1:7400,127.0.0.1:7401")
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//
//	carts := kindred.NewBucket[Cart](client, "default")
//	cart, found, err := carts.Get(ctx, "cart/7")
//
// The client's own methods work with bytes, and expose every version of a key:
//
//	result, err := client.Get(ctx, "default", "cart/7")
//	if err != nil {
//		return err
//	}
//	switch r := result.(type) {
//	case *kindred.Found:
//		fmt.Printf("%s\n", r.Value.Data)
//	case *kindred.Conflict:
//		fmt.Println(len(r.Versions), "concurrent versions")
//	case *kindred.Absent:
//		fmt.Println("not found")
//	}
//
// # Siblings
//
// By default, Kindred has no leader and doesn't use clocks to choose between concurrent writes. A read returns all
// concurrent versions (siblings) with one [CausalContext]. A put with [WithCausalContext] supersedes exactly the
// versions that were read. [Client.Update] runs the whole cycle: it reads the key, merges siblings with the bucket's
// [Resolver], applies your change and writes the result. If that write races with another, it merges again.
//
// # CRDTs
//
// Counters, sets and the other data types merge concurrent changes automatically, so they need neither a read before a
// change nor a resolver:
//
//	visits, err := client.Counter("default", "visits").Add(ctx, 1)
//
// # Sessions and consistency levels
//
// [WithConsistency] sets how many replicas must respond to an operation. A [Session] carries causal contexts from one
// operation to the next, which gives it read-your-writes and monotonic reads even at [One].
//
// # Errors
//
// A failed operation returns an [*Error], which has the gRPC code, the reason and, for a write, whether it may have
// been applied.
//
//	if errors.Is(err, kindred.ErrOutcomeUnknown) {
//		// The write may have been applied. Retry it with the same request ID, or call WriteOutcome.
//	}
//
// The client gives every write a request ID, so that nodes can recognize a retry instead of applying it again. A busy
// node can forget the ID of a replaced value within seconds, so retry promptly. The client retries transient failures
// automatically, within the limits set by [WithAttempts] and [WithTimeout]. Context deadlines and cancellation work as
// usual.
//
// # Throughput
//
// A [Pipeline] keeps many operations in flight on one stream. [WithDirectRouting] sends each request straight to a
// replica of its key, which saves a network hop.
//
// # Scans and watches
//
// [Client.Scan] lists the keys in a bucket or range, and [Client.Watch] streams changes to them. Both provide iterators
// that resume on another node if a node fails:
//
//	for key, err := range client.Scan("default", kindred.WithPrefix("order/")).All(ctx) {
//
// The keys in a group are stored together in byte order. To use a group, pass "bucket/group" wherever a function takes
// a bucket:
//
//	for day, err := range client.Scan("default/visits/ann").All(ctx) {
//
// # Testing
//
// Package [github.com/kindred-db/kindred/clients/go/kindredtest] starts an in-memory node for a test.
//
// # Generated stubs
//
// The server does all the coordination, so the generated code in
// [github.com/kindred-db/kindred/clients/go/gen/kindred/v1] is a complete client on its own. Use [Client.Conn] to call
// services that this package does not wrap.
package kindred
