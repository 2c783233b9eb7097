package kindred

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// follow gives take the messages of one stream after another, until take has enough. open makes a call that goes on behind the
// last message. A stream that breaks off is followed by another, through the next endpoint, until that has not worked for the
// client's timeout.
func follow[Message any](
	ctx context.Context, c *Client, op operation,
	open func(context.Context, *endpoint) (grpc.ServerStreamingClient[Message], error), take func(*Message) (more bool),
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Nothing else would end a stream that has no end.
	defer context.AfterFunc(c.ctx, cancel)()
	if err := cmp.Or(c.closedError(), ctx.Err()); err != nil {
		return notBegun(op, codeOf(err), err)
	}
	a := &attempts{op: op, limit: math.MaxInt}
	var giveUp time.Time
	for {
		a.endpoint = c.route(op.key, a.endpoint)
		a.made++
		stream, err := open(ctx, a.endpoint)
		delivered := false
		for err == nil {
			var message *Message
			if message, err = stream.Recv(); err == nil {
				a.made, a.mistake, delivered = 1, "", true
				if !take(message) {
					return nil
				}
			}
		}
		if errors.Is(err, io.EOF) {
			err = status.Error(codes.Unavailable, "the server ended the stream")
		}
		if a.made == 1 {
			giveUp = time.Now().Add(c.options.timeout)
		}
		ended := cmp.Or(c.closedError(), ctx.Err())
		f := failureOf(err, true)
		// A node ends a stream when its token expires. If the stream has delivered a message, the token was valid, so the
		// stream is reopened with the current one. A token that is rejected before the first message is a permanent failure.
		f.tokenExpired = delivered && f.code == codes.Unauthenticated
		failed := a.failed(f, ended)
		delay, again := a.next(f, ended != nil, time.Until(giveUp))
		if !again {
			return failed
		}
		if !sleep(ctx, delay) {
			return failed.endedBy(cmp.Or(c.closedError(), ctx.Err()))
		}
	}
}

// tokenText is a resume token as callers get it, and as the command line prints it.
func tokenText(token []byte) string {
	return base64.RawURLEncoding.EncodeToString(token)
}

func tokenBytes(op operation, text string) ([]byte, error) {
	token, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil {
		return nil, invalidArgument(op, "resume_token", "is no token of a scan or a watch")
	}
	return token, nil
}
