package kindred

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const (
	defaultTimeout  = 5 * time.Second
	defaultAttempts = 4

	// connectTimeout limits how long connecting to one endpoint may take.
	connectTimeout = 2 * time.Second

	userAgent = "kindred-go/0.9.0"

	// This is the size of the largest protobuf message.
	// Replicas never reject a merge, so a lower limit could make a key unreadable.
	maxReceiveBytes = 1<<31 - 1
)

// A Client reads and writes keys in one cluster through any of its nodes. It is safe for concurrent use. Create it once
// and reuse it.
type Client struct {
	options   options
	endpoints *endpoints
	routing   *routing // Nil if every request goes to the endpoints in round-robin order.

	linearizable linearizableBuckets
	updates      updateQueue

	monitor *monitor
	regions *regions
	// hasRegions is true if the options or an update's read have shown that the cluster has regions.
	hasRegions atomic.Bool

	// ctx is canceled when the client is closed.
	ctx   context.Context
	close context.CancelFunc
}

// NewClient returns a client for the cluster at the given "host:port" endpoints. One endpoint is enough. With several,
// the client spreads the load across them and skips any that are down or slow. To connect with a URL or with environment
// variables, use [Connect] or [FromEnv].
//
// The client connects in the background, so NewClient succeeds even if nodes are down. Call [Client.Close] when you are
// done with the client.
func NewClient(endpoints []string, opts ...Option) (*Client, error) {
	o := options{timeout: defaultTimeout, grace: windowGrace, attempts: defaultAttempts, updateAttempts: math.MaxInt}
	for _, opt := range opts {
		opt(&o)
	}
	if err := o.validate(); err != nil {
		return nil, err
	}
	if len(endpoints) == 0 {
		return nil, errors.New("kindred: at least one endpoint is required")
	}
	if slices.ContainsFunc(endpoints, isConnectionString) {
		return nil, errors.New("kindred: each endpoint must be one host:port; pass a URL or a comma-separated list to Connect")
	}
	c := new(Client)
	c.ctx, c.close = context.WithCancel(context.Background())
	o.cluster = newClusterChoice(c.ctx, o.timeout)
	dialed, err := dialAll(endpoints, &o)
	if err != nil {
		c.close()
		return nil, err
	}
	c.options, c.endpoints = o, dialed
	if err := o.cluster.start(dialed.all); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.linearizable.lookup = make(chan struct{}, 1)
	c.hasRegions.Store(c.impliesRegions())
	if c.regions, err = newRegions(c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.monitor = &monitor{client: c, flights: make(map[*flight]struct{})}
	c.monitor.enabled.Store(o.directRouting || len(endpoints) > 1)
	if o.directRouting {
		c.routing = newRouting(c)
		c.routing.refresh(Key{}.bucketName())
	} else if !o.roundRobin && len(o.dial) == 0 {
		c.routing = newRouting(c)
	}
	return c, nil
}

// Close closes all connections, which fails any in-flight operations. To let the operations in a [Pipeline] finish,
// close the pipeline first.
func (c *Client) Close() error {
	if c.closedError() != nil {
		return nil
	}
	c.close()
	if c.routing != nil {
		c.routing.close()
	}
	return c.endpoints.close()
}

// closedError returns ErrClosed if the client is closed, and nil otherwise.
func (c *Client) closedError() error {
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	return nil
}

// Conn returns the connection to the next endpoint in round-robin order. Use it for services that this package does not
// wrap:
//
//	topology := kindredv1.NewTopologyServiceClient(client.Conn())
//
// Calls on this connection have no default timeout and are not retried.
func (c *Client) Conn() grpc.ClientConnInterface {
	if !c.ready(c.ctx) {
		return &lateConn{client: c}
	}
	return c.route(&operation{}, nil).conn
}

// ready waits until the client knows its cluster and its region. It returns false if calls must not be sent.
func (c *Client) ready(ctx context.Context) bool {
	if !c.endpoints.cluster.wait(ctx, c.options.timeout) {
		return false
	}
	c.regions.wait(ctx)
	return true
}

// route picks the endpoint for the next attempt. It prefers a replica of the key, if it knows one. Otherwise, it
// picks the next configured endpoint, avoiding the previous attempt's endpoint (last) if possible. If no configured
// endpoint is reachable, for example because those nodes have left the cluster, it picks any node that the client has
// discovered.
func (c *Client) route(op *operation, last *endpoint) *endpoint {
	if c.routing != nil && op.key.Key != "" {
		if replica := c.routing.replica(op, last); replica != nil {
			return replica
		}
	}
	next := c.endpoints.next(last)
	// A retry prefers a slow listed endpoint to the discovered ones, which include the other shards of a draining machine.
	if c.routing != nil && next.rank() >= ejectedRank && (last == nil || !next.responds()) {
		if discovered := c.routing.usable(last); discovered != nil {
			return discovered
		}
	}
	return next
}

// routeOperation is like route, but also handles operations that are tied to one endpoint or spread over all of them.
func (c *Client) routeOperation(op *operation, last *endpoint) *endpoint {
	if op.at != nil {
		return op.at
	}
	if op.spread && last == nil {
		if e := c.endpoints.nextForWatch(); e != nil {
			return e
		}
	}
	return c.route(op, last)
}

// knownEndpoints returns a new slice of the configured endpoints and the discovered ones that are verified.
func (c *Client) knownEndpoints() []*endpoint {
	if c.routing != nil {
		return slices.DeleteFunc(c.routing.all(), func(e *endpoint) bool { return !e.verified() })
	}
	return slices.Clone(c.endpoints.all)
}

// observe records the cluster map version that a response reported.
func (c *Client) observe(topologyEpoch uint64) {
	if c.routing != nil {
		c.routing.observe(topologyEpoch)
	}
}

// An Option configures a [Client].
type Option func(*options)

type options struct {
	timeout time.Duration
	// grace is how far waiting in a callWindow may extend the timeout.
	grace          time.Duration
	attempts       int
	updateAttempts int
	tls            *tls.Config
	token          func() string // Nil if there is no token.
	read           *kindredv1.ReadOptions
	write          []WriteOption
	resolvers      map[string]Resolver
	directRouting  bool
	roundRobin     bool
	batching       *bool // Nil unless WithBatching is set.
	dial           []grpc.DialOption
	region         string
	failover       []string
	onRegionChange func(from, to string)
	traceSource    func(context.Context) (traceparent, tracestate string)
	// cluster is set by NewClient, because every channel needs it.
	cluster *clusterChoice
}

// WithTimeout limits the total time of each operation, including retries. If the operation's context has an earlier
// deadline, that deadline applies. The default is 5 seconds, plus up to a minute in which the call waits for the
// client's other calls to succeed. The server caps timeouts at its own limit, which is 10 seconds by default.
func WithTimeout(timeout time.Duration) Option {
	return func(o *options) { o.timeout, o.grace = timeout, 0 }
}

// WithAttempts sets the maximum number of attempts per operation. The default is 4, and 1 disables retries.
func WithAttempts(n int) Option {
	return func(o *options) { o.attempts = n }
}

// WithUpdateAttempts limits how many writes [Client.Update] attempts when it races with other writers. By default,
// Update keeps trying until it times out.
func WithUpdateAttempts(n int) Option {
	return func(o *options) { o.updateAttempts = n }
}

// WithTLS encrypts connections. config.RootCAs lists the CAs to trust, and config.Certificates identifies the client.
// The default is plaintext.
func WithTLS(config *tls.Config) Option {
	return func(o *options) { o.tls = config }
}

// WithToken sends a bearer token with every call. It requires [WithTLS], because tokens are never sent in plaintext.
func WithToken(token string) Option {
	if token == "" {
		return func(o *options) { o.token = nil }
	}
	return WithTokenSource(func() string { return token })
}

// WithTokenSource is like [WithToken], but for a token that is renewed while the program runs. The source function is
// called for every RPC, so it must be fast and safe for concurrent use. Pipelines switch to the new token when the
// server rejects the old one.
func WithTokenSource(source func() string) Option {
	return func(o *options) { o.token = source }
}

// WithReadOptions sets the default options for all reads. Linearizable buckets ignore the default consistency level and
// its fallback levels.
func WithReadOptions(opts ...ReadOption) Option {
	return func(o *options) {
		o.read = new(kindredv1.ReadOptions)
		for _, opt := range opts {
			opt.applyToRead(o.read)
		}
	}
}

// WithWriteOptions sets the default options for all writes. Linearizable buckets ignore the default consistency level,
// durability and handoff mode.
func WithWriteOptions(opts ...WriteOption) Option {
	return func(o *options) { o.write = opts }
}

// WithResolver sets how [Client.Update] resolves siblings in one bucket. It also applies to a [Bucket] that has no
// resolver of its own.
func WithResolver(bucket string, resolver Resolver) Option {
	return func(o *options) {
		if o.resolvers == nil {
			o.resolvers = make(map[string]Resolver)
		}
		o.resolvers[Key{Bucket: bucket}.bucketName()] = resolver
	}
}

// WithDirectRouting sends each request straight to a replica of its key, which saves a network hop. The client fetches
// the placement table from the cluster and connects to every node at its advertised address. If no replica of a key is
// reachable, the request goes to the configured endpoints as usual.
//
// Without this option, the client discovers the other nodes only if the cluster recognizes its endpoints or permits it.
// It then connects to as many nodes as its load calls for, and routes to replicas only if that keeps its batches large.
func WithDirectRouting() Option {
	return func(o *options) { o.directRouting, o.roundRobin = true, false }
}

// WithoutDirectRouting sends requests to the configured endpoints in round-robin order, whichever nodes store the key.
// The client connects to no other node.
func WithoutDirectRouting() Option {
	return func(o *options) { o.directRouting, o.roundRobin = false, true }
}

// WithBatching turns automatic batching on or off. With batching, concurrent gets, writes and transactions share
// a stream to each node, which saves CPU time on both sides. No call waits for a batch to fill, and each call keeps its
// own deadline, retries and error. A call whose context has outgoing gRPC metadata is never batched.
//
// Batching is on by default, with two exceptions. [WithDialOptions] turns it off, because interceptors and stats
// handlers would not see the batched calls. WithAttempts(1) turns it off, because a call could not be retried if its
// stream failed.
func WithBatching(enabled bool) Option {
	return func(o *options) { o.batching = &enabled }
}

// WithDialOptions adds gRPC dial options, such as interceptors. They are applied after the client's own options, so
// they can override them. So that interceptors see each of the program's calls, this option changes the defaults to
// WithBatching(false) and [WithoutDirectRouting].
func WithDialOptions(opts ...grpc.DialOption) Option {
	return func(o *options) { o.dial = append(o.dial, opts...) }
}

func (o *options) validate() error {
	switch {
	case o.timeout <= 0:
		return fmt.Errorf("kindred: timeout must be positive, got %v", o.timeout)
	case o.attempts < 1:
		return fmt.Errorf("kindred: attempts must be at least 1, got %d", o.attempts)
	case o.updateAttempts < 1:
		return fmt.Errorf("kindred: update attempts must be at least 1, got %d", o.updateAttempts)
	case o.token != nil && o.tls == nil:
		return errors.New("kindred: an access token requires TLS: use a kindreds:// URL, KINDRED_CA or WithTLS")
	}
	return o.validateRegions()
}

func (o *options) batches() bool {
	if o.batching != nil {
		return *o.batching
	}
	return len(o.dial) == 0 && o.attempts > 1
}

func (o *options) currentToken() string {
	if o.token == nil {
		return ""
	}
	return o.token()
}

func (o *options) credentials() credentials.TransportCredentials {
	if o.tls == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(o.tls)
}

func (o *options) dialOptions() []grpc.DialOption {
	opts := []grpc.DialOption{
		grpc.WithUserAgent(userAgent),
		// The client does its own retries and must see every attempt, so disable gRPC's built-in retries.
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxReceiveBytes)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                10 * time.Second,
			Timeout:             5 * time.Second,
			PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: grpcbackoff.Config{
				BaseDelay:  100 * time.Millisecond,
				Multiplier: 1.6,
				Jitter:     0.2,
				MaxDelay:   3 * time.Second,
			},
			MinConnectTimeout: connectTimeout,
		}),
	}
	if o.token != nil {
		opts = append(opts, grpc.WithPerRPCCredentials(bearerToken(o.token)))
	}
	return append(opts, o.dial...)
}

type bearerToken func() string

// fixedToken is the context key for a token that an RPC must send instead of the current one.
type fixedToken struct{}

func (t bearerToken) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	// A probe needs no token, and may reach a server whose identity is not verified yet.
	if info, _ := credentials.RequestInfoFromContext(ctx); info.Method == kindredv1.ProbeService_Probe_FullMethodName {
		return nil, nil
	}
	token, fixed := ctx.Value(fixedToken{}).(string)
	if !fixed {
		token = t()
	}
	return map[string]string{"authorization": "Bearer " + token}, nil
}

func (bearerToken) RequireTransportSecurity() bool { return true }
