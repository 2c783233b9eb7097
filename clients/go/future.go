package kindred

import "context"

// A Future is the eventual result of a [Pipeline] operation. It is safe for concurrent use.
type Future[T any] struct {
	op     operation
	done   chan struct{}
	result T
	err    error
}

// Done returns a channel that is closed when the result is available.
func (f *Future[T]) Done() <-chan struct{} { return f.done }

// Result blocks until the operation completes or times out, and returns its result.
func (f *Future[T]) Result() (T, error) {
	<-f.done
	return f.result, f.err
}

// Wait is like [Future.Result], but returns early if ctx is done. Returning early does not cancel the operation, so the
// outcome of a write is then unknown.
func (f *Future[T]) Wait(ctx context.Context) (T, error) {
	select {
	case <-f.done:
		return f.result, f.err
	case <-ctx.Done():
	}
	var none T
	e := notStarted(f.op, codeOf(ctx.Err()), ctx.Err())
	if f.op.write {
		e.Outcome = OutcomeUnknown
	}
	e.Attempts = 1
	return none, e
}

// resolve sets the result. It must be called only once.
func (f *Future[T]) resolve(result T, err error) {
	f.result, f.err = result, err
	close(f.done)
}
