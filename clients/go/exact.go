package kindred

import (
	"context"
	"errors"

	kindredv1 "github.com/kindred-db/kindred/clients/go/gen/kindred/v1"
)

// WithExactCount makes a [Counter] count each addition exactly once, no matter how often the client resends it. It
// requires a bucket whose conflict_policy is linearizable. Other data types ignore this option.
//
// If [Counter.Add] fails with [OutcomeUnknown] or [OutcomeNotApplied], the next successful Add ensures that the failed
// addition is not counted. This guarantee doesn't hold after [ErrWriterExpired]: earlier additions that failed with
// OutcomeUnknown may then stay in the count.
func WithExactCount() DataTypeOption {
	return dataTypeOption(func(f *field) { f.exact = true })
}

// A writer is the client-side state of a [Counter] that uses [WithExactCount]. It mirrors the running total that the
// server keeps for that Counter.
type writer struct {
	writerID []byte
	sequence uint64
	// total is the sum of all confirmed additions.
	total int64
	// unconfirmed is true if the server's total may differ from the client's, for example after a failed call. The next
	// successful call corrects the server's total.
	unconfirmed bool
}

// subtract makes the next call subtract n from the counter. It is used to undo additions that were applied after their
// callers stopped waiting.
func (r *writer) subtract(n int64) {
	if n != 0 && fits(r.total, -n) {
		r.total -= n
		r.unconfirmed = true
	}
}

// addTotal adds n by sending the running total of all this Counter's additions. Only one call runs at a time.
func (c *Counter) addTotal(ctx context.Context, n int64) (*kindredv1.MergedValue, error) {
	isNew := false
	for {
		if c.writer != nil && !c.writer.unconfirmed && !fits(c.writer.total, n) {
			c.writer = nil // The total would overflow 64 bits, so start a new writer.
		}
		if c.writer == nil {
			first, err := c.field.change(ctx, totalChange(&kindredv1.RunningTotal{}))
			if err != nil {
				return nil, err
			}
			c.writer = &writer{writerID: first.GetWriterId()}
		}
		added := n
		if !fits(c.writer.total, n) {
			added = 0 // Correct this writer's total first. A new writer couldn't undo the unconfirmed additions.
		}
		c.writer.sequence++
		total := c.writer.total + added
		response, err := c.field.change(ctx, totalChange(&kindredv1.RunningTotal{
			WriterId: c.writer.writerID, Sequence: c.writer.sequence, Total: total,
		}))
		if err == nil {
			c.writer.total, c.writer.unconfirmed = total, false
			if added == n {
				return c.field.valueAfter(ctx, response)
			}
			continue
		}
		var failed *Error
		if !errors.As(err, &failed) || failed.Outcome != OutcomeNotApplied {
			c.writer.unconfirmed = true
		}
		if !errors.Is(err, ErrWriterExpired) {
			return nil, err
		}
		// The server no longer tracks this writer, so its unconfirmed additions can't be undone. If there are any,
		// return the error instead of retrying with a new writer.
		unconfirmed := c.writer.unconfirmed
		c.writer = nil
		if isNew || unconfirmed {
			return nil, err
		}
		isNew = true
	}
}

func totalChange(total *kindredv1.RunningTotal) *kindredv1.Change {
	return &kindredv1.Change{Change: &kindredv1.Change_RunningTotal{RunningTotal: total}}
}

// fits reports whether a+b fits in an int64.
func fits(a, b int64) bool { return (a+b > a) == (b > 0) }
