package kindred

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// traceValueBytesMax is the length up to which the W3C format requires a value to be forwarded.
const traceValueBytesMax = 512

// WithTraceContext sets a function that returns the W3C trace context of a call's ctx, so that the server continues the
// caller's trace. The function returns empty strings if there is no trace. The client drops a value that is longer than
// 512 characters or not printable ASCII.
//
// The function runs when an operation starts, and whenever a scan or watch opens a stream, so it must be fast and safe
// for concurrent use. Batched and pipelined operations each keep their own context.
func WithTraceContext(source func(ctx context.Context) (traceparent, tracestate string)) Option {
	return func(o *options) { o.traceSource = source }
}

// A traceContext holds the values that one operation sends. A nil *traceContext means that there is no trace.
type traceContext struct{ parent, state string }

// batchableTrace is the context key for a trace context that is a call's only metadata. Such a call can be batched.
type batchableTrace struct{}

// traceOf drops the values that can't be sent, so that a malformed context from an upstream caller can't fail a call.
func (o *options) traceOf(ctx context.Context) *traceContext {
	if o.traceSource == nil {
		return nil
	}
	parent, state := o.traceSource(ctx)
	if !isTraceValue(parent) {
		return nil
	}
	if !isTraceValue(state) {
		state = ""
	}
	return &traceContext{parent, state}
}

func isTraceValue(value string) bool {
	unprintable := func(r rune) bool { return r < ' ' || r > '~' }
	return value != "" && len(value) <= traceValueBytesMax && !strings.ContainsFunc(value, unprintable)
}

// traced returns a context whose RPCs send the caller's trace context in their headers.
func (o *options) traced(ctx context.Context) context.Context {
	trace := o.traceOf(ctx)
	if trace == nil {
		return ctx
	}
	headers, found := metadata.FromOutgoingContext(ctx)
	if !found {
		headers = metadata.MD{}
		ctx = context.WithValue(ctx, batchableTrace{}, trace)
	}
	headers.Set("traceparent", trace.parent)
	headers.Delete("tracestate")
	if trace.state != "" {
		headers.Set("tracestate", trace.state)
	}
	return metadata.NewOutgoingContext(ctx, headers)
}

// addTo sets an operation's trace fields, and returns the operation.
func (t *traceContext) addTo(op *kindredv1.Operation) *kindredv1.Operation {
	if t != nil {
		op.Traceparent = &t.parent
		if t.state != "" {
			op.Tracestate = &t.state
		}
	}
	return op
}
