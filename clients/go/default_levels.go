package kindred

// A linearizable bucket rejects most consistency levels, so the client's default levels must not apply to it. The client
// doesn't know a bucket's conflict policy in advance. It looks up the policy when a node rejects a level, and then
// resends the request without the defaults. Requests to other buckets cost nothing extra.

import (
	"context"
	"errors"
	"regexp"
	"sync"
	"time"
)

// policyLifetime limits how long the client remembers that a bucket is linearizable, because the bucket may be deleted
// and recreated with another policy.
const policyLifetime = time.Minute

// linearizableBuckets holds the buckets that are known to be linearizable.
type linearizableBuckets struct {
	until sync.Map // time.Time by bucket name
	// lookup allows one lookup at a time, so that a pipeline's rejected operations don't each start one.
	lookup chan struct{}
}

func (b *linearizableBuckets) has(key Key) bool {
	until, ok := b.until.Load(key.bucketName())
	return ok && time.Now().Before(until.(time.Time))
}

// withDefaults calls send, and calls it again if the key's bucket turns out to be linearizable and has rejected the
// client's default levels. A level that the caller passed for this operation is rejected both times.
func withDefaults[T any](ctx context.Context, c *Client, key Key, send func(linearizable bool) (T, error)) (T, error) {
	linearizable := c.linearizable.has(key)
	result, err := send(linearizable)
	if !linearizable && c.rejectedDefaults(ctx, key, err) {
		return send(true)
	}
	return result, err
}

var levelField = regexp.MustCompile(`(^|\.)options\.(consistency|replicas|fallback|durability|handoff)$`)

// mayHaveRejectedDefaults reports whether err rejects an option that the client's defaults may have set.
func (c *Client) mayHaveRejectedDefaults(err error) bool {
	if err == nil || c.options.read == nil && len(c.options.write) == 0 {
		return false
	}
	e, ok := errors.AsType[*Error](err)
	return ok && e.Reason == ReasonInvalidRequest && levelField.MatchString(e.Detail.Field)
}

// rejectedDefaults is like mayHaveRejectedDefaults, but also requires that the key's bucket is linearizable. If the
// lookup fails, it returns false so that the caller reports the original rejection.
func (c *Client) rejectedDefaults(ctx context.Context, key Key, err error) bool {
	if !c.mayHaveRejectedDefaults(err) {
		return false
	}
	select {
	case c.linearizable.lookup <- struct{}{}:
		defer func() { <-c.linearizable.lookup }()
	case <-ctx.Done():
		return false
	}
	if c.linearizable.has(key) {
		return true
	}
	settings, err := c.bucketSettings(ctx, key.bucketName(), nil)
	if err != nil || settings.ConflictPolicy != PolicyLinearizable {
		return false
	}
	c.linearizable.until.Store(key.bucketName(), time.Now().Add(policyLifetime))
	return true
}
