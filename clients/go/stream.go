package kindred

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A streamKind says when a stream moves to another endpoint.
type streamKind struct {
	// The stream reconnects if it has waited silenceMax for a message. A proxy responds to keepalive pings itself, so
	// only silence reveals a frozen node behind it.
	silenceMax time.Duration
	watch      bool
	// endless reports whether the stream reconnects without a time limit. It may be nil.
	endless func() bool
	// failed receives each failure after which the stream reconnects. It may be nil.
	failed func(*Error)
}

// A node sends a watch's heartbeat every 10 seconds, and normally reports a scan's progress every second.
var (
	watchKind = streamKind{silenceMax: 30 * time.Second, watch: true}
	scanKind  = streamKind{silenceMax: 60 * time.Second}
)

// follow reads a resumable stream and calls take() for each message until it returns false. The stream is created by
// open(), which must resume after the last message received. If the stream breaks or is silent for too long, follow
// reopens it on the next endpoint, and gives up if it cannot do so within the client's timeout, unless it is endless.
func follow[Message any](
	ctx context.Context, c *Client, op operation, kind streamKind,
	open opener[Message], take func(*Message) (more bool),
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// A watch never ends on its own, so cancel the stream when the client is closed.
	defer context.AfterFunc(c.ctx, cancel)()
	if err := cmp.Or(c.closedError(), ctx.Err()); err != nil {
		return notStarted(op, codeOf(err), err)
	}
	a := &attempts{op: op, limit: math.MaxInt}
	var deadline time.Time
	for {
		began := time.Now()
		ready := c.ready(ctx)
		stays := []context.Context{c.endpoints.cluster.view.Load().stay}
		if view := c.endpoints.view.Load(); view != nil {
			stays = append(stays, view.stay)
		}
		if a.endpoint = c.routeOperation(&op, a.endpoint); !ready {
			a.endpoint = c.endpoints.cluster.blocked
		}
		a.count++
		delivered := false
		err := readUntilSwitch(c.options.traced(ctx), c.monitor, stays, a.endpoint, kind, open, func(message *Message) bool {
			a.count, a.misconfigured, delivered = 1, "", true
			return take(message)
		})
		if err == nil {
			return nil
		}
		if errors.Is(err, io.EOF) {
			err = status.Error(codes.Unavailable, "the server ended the stream")
		}
		if a.count == 1 && !ready {
			deadline = began.Add(c.options.timeout)
		} else if a.count == 1 {
			deadline = time.Now().Add(c.options.timeout)
		}
		ended := cmp.Or(c.closedError(), ctx.Err())
		f := failureOf(err, true)
		// A node ends a stream when the stream's access token expires. If the stream has delivered a message, the token
		// was initially valid, so reopen the stream with the client's current token. If the token was rejected before
		// the first message, the failure is permanent.
		f.tokenExpired = delivered && f.code == codes.Unauthenticated
		if f.overQuota() {
			deadline = time.Now().Add(max(f.retryAfter(), backoffMax) + c.options.timeout)
		}
		if kind.endless != nil && kind.endless() {
			deadline = time.Now().Add(math.MaxInt64 / 2)
		}
		failed := a.failed(f, ended)
		delay, again := a.next(f, ended != nil, time.Until(deadline))
		if !again {
			return failed
		}
		if kind.failed != nil {
			kind.failed(failed)
		}
		if !sleep(ctx, delay) {
			return failed.interruptedBy(cmp.Or(c.closedError(), ctx.Err()))
		}
	}
}

// An opener starts a stream on a channel.
type opener[Message any] func(context.Context, grpc.ClientConnInterface) (grpc.ServerStreamingClient[Message], error)

// readUntilSwitch is like readStream, but interrupts the stream when the client leaves its cluster or its region, which
// cancels one of stays.
func readUntilSwitch[Message any](
	ctx context.Context, m *monitor, stays []context.Context, e *endpoint, kind streamKind,
	open opener[Message], take func(*Message) bool,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, stay := range stays {
		defer context.AfterFunc(stay, cancel)()
	}
	err := readStream(ctx, m, e, kind, open, take)
	if err != nil && slices.ContainsFunc(stays, func(stay context.Context) bool { return stay.Err() != nil }) {
		return status.Error(codes.Unavailable, "the client switched to another region or cluster")
	}
	return err
}

// readStream opens a stream on one of the endpoint's stream channels, and reads it until it fails or take returns false.
// The time that take needs doesn't count as silence.
func readStream[Message any](
	ctx context.Context, m *monitor, e *endpoint, kind streamKind, open opener[Message], take func(*Message) bool,
) (err error) {
	pool := &e.streams
	if kind.watch {
		pool = &e.watches
	}
	conn, release, err := pool.acquire()
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	f := &flight{endpoint: e, stream: true, watch: kind.watch, cancel: func() { cancel(errUnresponsive) }}
	m.begin(f)
	defer func() { err = m.end(f, err) }()
	silence := time.AfterFunc(kind.silenceMax, f.cancel)
	defer silence.Stop()
	stream, err := open(ctx, conn)
	for err == nil {
		var message *Message
		if message, err = stream.Recv(); err == nil {
			silence.Stop()
			if !take(message) {
				return nil
			}
			silence.Reset(kind.silenceMax)
		}
	}
	if errors.Is(context.Cause(ctx), errUnresponsive) {
		return errUnresponsive
	}
	return err
}

// tokenText encodes a resume token as text, in the same format that the CLI uses.
func tokenText(token []byte) string {
	return base64.RawURLEncoding.EncodeToString(token)
}

func tokenBytes(op operation, text string) ([]byte, error) {
	token, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil {
		return nil, invalidArgument(op, "resume_token", "not a valid scan or watch resume token")
	}
	return token, nil
}
