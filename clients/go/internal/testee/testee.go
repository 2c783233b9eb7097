package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

const version = "0.9.0"

// A testee holds the objects that requests refer to by name.
type testee struct {
	mu        sync.Mutex
	clients   map[string]*kindred.Client
	sessions  map[string]*kindred.Session
	pipelines map[string]*kindred.Pipeline
	locks     map[string]*kindred.Lock
	// iterations holds the open scans and watches.
	iterations map[string]*iteration
	adders     map[string]*adder
	mirrors    map[string]*mirrored
	running    map[json.Number]context.CancelFunc
}

func newTestee() *testee {
	return &testee{
		clients:    make(map[string]*kindred.Client),
		sessions:   make(map[string]*kindred.Session),
		pipelines:  make(map[string]*kindred.Pipeline),
		locks:      make(map[string]*kindred.Lock),
		iterations: make(map[string]*iteration),
		mirrors:    make(map[string]*mirrored),
		adders:     make(map[string]*adder),
		running:    make(map[json.Number]context.CancelFunc),
	}
}

func (t *testee) close() {
	for _, client := range t.clients {
		client.Close()
	}
}

// errUnimplemented is the error that the runner expects for an unsupported request.
var errUnimplemented = errors.New("unimplemented")

// prepare registers a request and the objects it creates, so that later requests can find them. It returns a function
// that executes the request.
func (t *testee) prepare(r *request) func() response {
	ctx, cancel := context.WithCancel(context.Background())
	t.mu.Lock()
	t.running[r.ID] = cancel
	t.mu.Unlock()
	if r.CancelAfterMs != nil {
		time.AfterFunc(time.Duration(*r.CancelAfterMs)*time.Millisecond, cancel)
	}

	work, err := t.workOf(r)
	return func() response {
		defer func() {
			t.mu.Lock()
			delete(t.running, r.ID)
			t.mu.Unlock()
			cancel()
		}()
		var ok any
		if err == nil {
			ok, err = work(ctx)
		}
		switch {
		case errors.Is(err, errUnimplemented):
			return response{ID: r.ID, Error: unimplemented(err.Error())}
		case err != nil:
			return response{ID: r.ID, Error: failureOf(err)}
		default:
			return response{ID: r.ID, OK: ok}
		}
	}
}

type work func(context.Context) (any, error)

func (t *testee) workOf(r *request) (work, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Mirror != "" && r.Op != "mirror" {
		mirror, err := lookUp(t.mirrors, r.Mirror)
		return func(context.Context) (any, error) { return mirror.execute(r) }, err
	}
	switch r.Op {
	case "hello":
		return done(object{"language": "go", "version": version, "features": []string{}})
	case "cancel":
		if cancel := t.running[r.Of]; cancel != nil {
			cancel()
		}
		return done(object{})
	case "connect":
		return t.connect(r)
	case "closePipeline":
		pipeline, err := lookUp(t.pipelines, r.Pipeline)
		if err != nil {
			return nil, err
		}
		delete(t.pipelines, r.Pipeline)
		return func(context.Context) (any, error) { return object{}, pipeline.Close() }, nil
	case "pipelined":
		pipeline, err := lookUp(t.pipelines, r.Pipeline)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context) (any, error) { return pipelined(ctx, pipeline, r.Operations) }, nil
	case "take", "leave", "connected":
		iteration, err := lookUp(t.iterations, r.Scan+r.Watch)
		if err != nil {
			return nil, err
		}
		return func(context.Context) (any, error) { return iteration.execute(r) }, nil
	case "endAdding":
		adder, err := lookUp(t.adders, r.Adder)
		if err != nil {
			return nil, err
		}
		return adder.end, nil
	case "unlock", "held", "lost", "attach":
		lock, err := lookUp(t.locks, r.Lock)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context) (any, error) { return withLock(ctx, lock, r) }, nil
	}

	if r.Session != "" && r.Op != "session" {
		session, err := lookUp(t.sessions, r.Session)
		if err != nil {
			return nil, err
		}
		return inSession(session, r)
	}
	client, err := lookUp(t.clients, r.Client)
	if err != nil {
		return nil, err
	}
	switch r.Op {
	case "close":
		delete(t.clients, r.Client)
		return func(context.Context) (any, error) { return object{}, client.Close() }, nil
	case "session":
		t.sessions[r.Session] = client.Session()
		return done(object{})
	case "pipeline":
		var opts []kindred.PipelineOption
		if r.InFlight > 0 {
			opts = append(opts, kindred.WithInFlight(r.InFlight))
		}
		t.pipelines[r.Pipeline] = client.Pipeline(opts...)
		return done(object{})
	case "scan", "watch":
		iteration, err := begin(client, r)
		if err != nil {
			return nil, err
		}
		t.iterations[r.Scan+r.Watch] = iteration
		return done(object{})
	case "mirror":
		return func(ctx context.Context) (any, error) { return t.mirror(ctx, client, r) }, nil
	case "discovery":
		return done(object{"problem": client.DiscoveryProblem()})
	case "beginAdding":
		t.adders[r.Adder] = beginAdding(client, r)
		return done(object{})
	case "transact":
		lock := t.locks[r.Lock]
		return func(ctx context.Context) (any, error) { return transact(ctx, client, lock, r) }, nil
	case "getTogether":
		return func(ctx context.Context) (any, error) { return getTogether(ctx, client, r) }, nil
	case "lock":
		return func(ctx context.Context) (any, error) { return t.lock(ctx, client, r) }, nil
	}
	return onClient(client, r)
}

func done(ok object) (work, error) {
	return func(context.Context) (any, error) { return ok, nil }, nil
}

func lookUp[T any](all map[string]T, name string) (T, error) {
	one, ok := all[name]
	if !ok {
		return one, fmt.Errorf("%w: unknown %T %q", errUnimplemented, one, name)
	}
	return one, nil
}

func (t *testee) connect(r *request) (work, error) {
	opts, err := security()
	if err != nil {
		return nil, err
	}
	if r.TimeoutMs > 0 {
		opts = append(opts, kindred.WithTimeout(time.Duration(r.TimeoutMs)*time.Millisecond))
	}
	if r.Attempts > 0 {
		opts = append(opts, kindred.WithAttempts(r.Attempts))
	}
	if r.DirectRouting != nil && *r.DirectRouting {
		opts = append(opts, kindred.WithDirectRouting())
	} else if r.DirectRouting != nil {
		opts = append(opts, kindred.WithoutDirectRouting())
	}
	read, readErr := r.Read.options()
	write, writeErr := r.Write.options()
	if err := errors.Join(readErr, writeErr); err != nil {
		return nil, err
	}
	if r.Read != nil || r.Write != nil {
		opts = append(opts, kindred.WithReadOptions(read...), kindred.WithWriteOptions(write...))
	}
	var client *kindred.Client
	if r.URL != nil {
		client, err = kindred.Connect(*r.URL, opts...)
	} else {
		client, err = kindred.NewClient(r.Endpoints, opts...)
	}
	if err != nil {
		return nil, err
	}
	t.clients[r.Client] = client
	return done(object{})
}

func onClient(client *kindred.Client, r *request) (work, error) {
	bucket, key := r.Bucket, string(r.Key)
	switch r.Op {
	case "get":
		opts, err := r.Read.options()
		return func(ctx context.Context) (any, error) {
			return rendered(getResultOf)(client.Get(ctx, bucket, key, opts...))
		}, err
	case "put":
		opts, err := r.putOptions()
		return func(ctx context.Context) (any, error) {
			return rendered(writeResultOf)(client.Put(ctx, bucket, key, r.putValue(), opts...))
		}, err
	case "delete":
		opts, err := r.deleteOptions()
		return func(ctx context.Context) (any, error) {
			return rendered(writeResultOf)(client.Delete(ctx, bucket, key, opts...))
		}, err
	case "touch":
		opts, err := r.touchOptions()
		return func(ctx context.Context) (any, error) {
			return rendered(touchResultOf)(client.Touch(ctx, bucket, key, opts...))
		}, err
	case "writeOutcome":
		opts, err := r.Read.options()
		if err != nil {
			return nil, err
		}
		id, err := kindred.ParseRequestID(r.RequestID)
		return func(ctx context.Context) (any, error) {
			return rendered(outcomeOf)(client.WriteOutcome(ctx, bucket, key, id, opts...))
		}, err
	case "update":
		change, opts, err := updateOf(r)
		return func(ctx context.Context) (any, error) {
			return rendered(updateResultOf)(client.Update(ctx, bucket, key, change, opts...))
		}, err
	case "compareAndSet":
		return compareAndSet(client, r)
	case "compareAndDelete":
		return compareAndDelete(client, r)
	case "merge":
		return merge(client, r)
	case "batchGet":
		return batchGet(client, r)
	case "batchWrite":
		return batchWrite(client, r)
	case "count":
		opts, err := r.scanOptions()
		return func(ctx context.Context) (any, error) {
			count := func(n uint64) object { return object{"count": decimal(n)} }
			return rendered(count)(client.Count(ctx, bucket, opts...))
		}, err
	case "deletePrefix":
		return func(ctx context.Context) (any, error) {
			if r.All {
				deleted, err := scopedBucket[any](client, bucket, r.Ungrouped).DeleteAll(ctx)
				return object{"deleted": deleted, "skipped": 0}, err
			}
			result, err := client.DeletePrefix(ctx, bucket, optional(r.Prefix))
			return object{"deleted": result.Deleted, "skipped": result.Skipped}, err
		}, nil
	case "deleteRange":
		return func(ctx context.Context) (any, error) {
			result, err := client.DeleteRange(ctx, bucket, optional(r.Start), optional(r.End))
			return object{"deleted": result.Deleted, "skipped": result.Skipped}, err
		}, nil
	case "groups":
		return func(ctx context.Context) (any, error) {
			groups, err := collect(client.Groups(bucket).All(ctx), func(group string) string { return group })
			return object{"groups": groups}, err
		}, nil
	case "history":
		return func(ctx context.Context) (any, error) { return history(ctx, client, r) }, nil
	case "revert":
		return func(ctx context.Context) (any, error) { return revert(ctx, client, r) }, nil
	case "revertPrefix":
		return func(ctx context.Context) (any, error) { return revertPrefix(ctx, client, r) }, nil
	case "burst":
		return func(ctx context.Context) (any, error) { return burst(ctx, client, r), nil }, nil
	case "typed":
		return func(ctx context.Context) (any, error) { return typed(ctx, client, r.typed) }, nil
	case "ensureBucket":
		return func(ctx context.Context) (any, error) { return ensureBucket(ctx, client, r) }, nil
	case "holdWatches":
		return func(context.Context) (any, error) { return holdWatches(client, r) }, nil
	case "placement":
		return func(ctx context.Context) (any, error) { return placement(ctx, client, r.Keys) }, nil
	}
	return nil, fmt.Errorf("%w: %q", errUnimplemented, r.Op)
}

func inSession(session *kindred.Session, r *request) (work, error) {
	bucket, key := r.Bucket, string(r.Key)
	switch r.Op {
	case "get":
		opts, err := r.Read.options()
		return func(ctx context.Context) (any, error) {
			return rendered(getResultOf)(session.Get(ctx, bucket, key, opts...))
		}, err
	case "put":
		opts, err := r.putOptions()
		return func(ctx context.Context) (any, error) {
			return rendered(writeResultOf)(session.Put(ctx, bucket, key, r.putValue(), opts...))
		}, err
	case "delete":
		opts, err := r.deleteOptions()
		return func(ctx context.Context) (any, error) {
			return rendered(writeResultOf)(session.Delete(ctx, bucket, key, opts...))
		}, err
	case "update":
		change, opts, err := updateOf(r)
		return func(ctx context.Context) (any, error) {
			return rendered(updateResultOf)(session.Update(ctx, bucket, key, change, opts...))
		}, err
	}
	return nil, fmt.Errorf("%w: %q in a session", errUnimplemented, r.Op)
}

// rendered converts the result of a call to a response.
func rendered[T any](render func(T) object) func(T, error) (any, error) {
	return func(result T, err error) (any, error) {
		if err != nil {
			return nil, err
		}
		return render(result), nil
	}
}

func outcomeOf(o *kindred.WriteOutcome) object {
	if o.Applied {
		return object{"outcome": "APPLIED", "dot": dotOf(o.Dot), "context": o.Context.String()}
	}
	return object{"outcome": "NOT_SEEN", "context": o.Context.String()}
}

func updateResultOf(r *kindred.UpdateResult) object {
	o := object{"context": r.Context.String(), "versionsHeld": r.VersionsHeld}
	if r.Value != nil {
		o["value"] = valueOf(*r.Value)
	}
	return o
}

func updateOf(r *request) (func(*kindred.Value) (kindred.Change, error), []kindred.UpdateOption, error) {
	read, err := r.Read.options()
	if err != nil {
		return nil, nil, err
	}
	write, err := r.Write.options()
	if err != nil {
		return nil, nil, err
	}
	opts := []kindred.UpdateOption{kindred.ReadingWith(read...), kindred.WritingWith(write...)}
	switch r.Resolver {
	case "":
	case "union":
		opts = append(opts, kindred.ResolvedBy(kindred.UnionOf[string]()))
	case "lastWriter":
		opts = append(opts, kindred.ResolvedBy(kindred.LastWriter))
	default:
		return nil, nil, fmt.Errorf("%w: resolver %q", errUnimplemented, r.Resolver)
	}
	if r.Fn == nil {
		return nil, nil, fmt.Errorf("%w: update without fn", errUnimplemented)
	}
	if r.KeepExpiry {
		opts = append(opts, kindred.Expiring(kindred.WithKeptExpiry()))
	}
	pause := sync.OnceFunc(func() { time.Sleep(milliseconds(r.PauseMs)) })
	return func(current *kindred.Value) (kindred.Change, error) {
		pause()
		return r.Fn.change(current)
	}, opts, nil
}

func (f *function) change(current *kindred.Value) (kindred.Change, error) {
	var next kindred.Value
	if current != nil {
		next = *current
	}
	switch {
	case f.Append != nil:
		next.Data = append(slices.Clone(next.Data), *f.Append...)
	case f.Add != nil:
		var set []string
		if len(next.Data) > 0 {
			if err := json.Unmarshal(next.Data, &set); err != nil {
				return kindred.Keep(), err
			}
		}
		if !slices.Contains(set, *f.Add) {
			set = append(set, *f.Add)
			slices.Sort(set)
		}
		next.Data, _ = json.Marshal(set)
	default:
		return kindred.Keep(), nil
	}
	return kindred.Store(next), nil
}

func placement(ctx context.Context, client *kindred.Client, keys []arguments) (any, error) {
	replicas, tokens := [][]string{}, []string{}
	for _, k := range keys {
		ids, err := client.Homes(ctx, k.Bucket, string(k.Key))
		if err != nil {
			return nil, err
		}
		replicas = append(replicas, ids)
		tokens = append(tokens, fmt.Sprintf("%016x", kindred.Token(k.Bucket, string(k.Key))))
	}
	return object{"homes": replicas, "tokens": tokens}, nil
}
