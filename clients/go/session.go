package kindred

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

const defaultSessionKeys = 10_000

// A Session provides read-your-writes and monotonic reads at any [Consistency], even [One], and through any node. It
// does this by tracking the causal context of each key. A write supersedes the versions that the session has seen. If
// the session has not seen the key yet, the write is a blind write.
//
// A Session is safe for concurrent use. Operations on the same key run one at a time, and operations on different keys
// run concurrently.
//
// A session tracks a limited number of keys (see [WithSessionKeys]) and evicts the least recently used. After a key is
// evicted, the session behaves as if it had never read or written that key.
type Session struct {
	client *Client
	limit  int

	mu   sync.Mutex
	keys map[Key]*list.Element // Values are *sessionKey.
	used list.List             // Most recently used first.
}

// A sessionKey is a session's state for one key.
type sessionKey struct {
	key     Key
	context CausalContext
	// lock serializes operations on the key. It is a channel rather than a mutex so that waiting can be canceled.
	lock chan struct{}
	// users counts the running and waiting operations. A key that is in use is never evicted.
	users int
}

// A SessionOption configures a [Session].
type SessionOption func(*Session)

// WithSessionKeys sets how many keys the session tracks. The default is 10,000, and each key takes about 100 bytes.
func WithSessionKeys(n int) SessionOption {
	return func(s *Session) { s.limit = max(1, n) }
}

// Session starts a new, independent session. It does not need to be closed.
func (c *Client) Session(opts ...SessionOption) *Session {
	s := &Session{client: c, limit: defaultSessionKeys, keys: make(map[Key]*list.Element)}
	for _, opt := range opts {
		opt(s)
	}
	return s
}

// Get is like [Client.Get], but never returns a state older than one that the session has already seen.
// [WithMinContext] has no effect.
func (s *Session) Get(ctx context.Context, bucket, key string, opts ...ReadOption) (GetResult, error) {
	var result GetResult
	err := s.do(ctx, operation{name: "get", key: Key{bucket, key}}, func(seen CausalContext) (_ CausalContext, err error) {
		result, err = s.client.get(ctx, Key{bucket, key}, notBefore(seen, opts))
		if err != nil {
			return CausalContext{}, err
		}
		return result.CausalContext(), nil
	})
	return result, err
}

// Put is like [Client.Put], but supersedes the versions that the session has seen. It rejects [WithCausalContext].
// [WithBlindWrite] applies only if the session has not seen the key.
func (s *Session) Put(ctx context.Context, bucket, key string, value Value, opts ...PutOption) (*WriteResult, error) {
	op := operation{name: "put", write: true, key: Key{bucket, key}}
	if err := op.invalid(value); err != nil {
		return nil, err
	}
	request := s.client.putRequest(false, op.key, value, opts)
	if _, ok := request.GetCausality().(*kindredv1.PutRequest_Context); ok {
		return nil, contextInSession(op)
	}
	op.resent = request.Options.GetRetry()
	return s.write(ctx, op, func(seen CausalContext) (*WriteResult, error) {
		if !seen.IsZero() {
			opts = append(slices.Clip(opts), WithCausalContext(seen))
		}
		return s.client.put(ctx, op.key, value, opts)
	})
}

// Delete is like [Client.Delete], but deletes the versions that the session has seen. It rejects [WithCausalContext].
// [WithBlindWrite] applies only if the session has not seen the key.
func (s *Session) Delete(ctx context.Context, bucket, key string, opts ...DeleteOption) (*WriteResult, error) {
	op := operation{name: "delete", write: true, key: Key{bucket, key}}
	if err := op.invalid(Value{}); err != nil {
		return nil, err
	}
	request := s.client.deleteRequest(false, op.key, opts)
	if _, ok := request.GetCausality().(*kindredv1.DeleteRequest_Context); ok {
		return nil, contextInSession(op)
	}
	op.resent = request.Options.GetRetry()
	return s.write(ctx, op, func(seen CausalContext) (*WriteResult, error) {
		if !seen.IsZero() {
			opts = append(slices.Clip(opts), WithCausalContext(seen))
		}
		return s.client.delete(ctx, op.key, opts)
	})
}

// Update is like [Client.Update], but never reads a state older than one that the session has already seen. The session
// remembers the resulting context.
func (s *Session) Update(
	ctx context.Context, bucket, key string, change func(current *Value) (Change, error), opts ...UpdateOption,
) (*UpdateResult, error) {
	var result *UpdateResult
	op := operation{name: "update", write: true, key: Key{bucket, key}}
	err := s.do(ctx, op, func(seen CausalContext) (_ CausalContext, err error) {
		u := s.client.newUpdate(op.key, change, opts)
		u.readOptions = notBefore(seen, u.readOptions)
		result, err = u.run(ctx)
		var conflict *ConflictError
		if errors.As(err, &conflict) && conflict.Applied {
			return conflict.Context, err
		}
		if err != nil {
			return CausalContext{}, err
		}
		return result.Context, nil
	})
	return result, err
}

func (s *Session) write(ctx context.Context, op operation, send func(seen CausalContext) (*WriteResult, error)) (*WriteResult, error) {
	var result *WriteResult
	err := s.do(ctx, op, func(seen CausalContext) (_ CausalContext, err error) {
		result, err = send(seen)
		if err != nil {
			return CausalContext{}, err
		}
		return result.Context, nil
	})
	return result, err
}

// do waits for exclusive access to the key and runs the callback with the key's causal context. It stores the context
// that the callback returns. If the callback fails without returning a context, the previous context is kept.
func (s *Session) do(ctx context.Context, op operation, once func(seen CausalContext) (CausalContext, error)) error {
	k := s.enter(op.key.normal())
	defer s.leave(k)
	select {
	case k.lock <- struct{}{}:
	case <-ctx.Done():
		return notStarted(op, codeOf(ctx.Err()), ctx.Err())
	}
	defer func() { <-k.lock }()
	seen, err := once(k.context)
	if !seen.IsZero() {
		k.context = seen
	}
	return err
}

func (s *Session) enter(key Key) *sessionKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	element, ok := s.keys[key]
	if ok {
		s.used.MoveToFront(element)
	} else {
		element = s.used.PushFront(&sessionKey{key: key, lock: make(chan struct{}, 1)})
		s.keys[key] = element
	}
	k := element.Value.(*sessionKey)
	k.users++
	return k
}

func (s *Session) leave(k *sessionKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.users--
	for element := s.used.Back(); element != nil && s.used.Len() > s.limit; {
		previous := element.Prev()
		if old := element.Value.(*sessionKey); old.users == 0 {
			s.used.Remove(element)
			delete(s.keys, old.key)
		}
		element = previous
	}
}

func notBefore(seen CausalContext, opts []ReadOption) []ReadOption {
	if seen.IsZero() {
		return opts
	}
	return append(opts[:len(opts):len(opts)], WithMinContext(seen))
}

func contextInSession(op operation) error {
	return invalidArgument(op, "context", "not allowed in a session, which supplies its own context")
}
