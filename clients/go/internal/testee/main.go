// Command testee runs the cases in clients/conformance against this client. It reads one JSON request per line from
// standard input, and writes one response per line to standard output in any order.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"sync"
)

// A batch response may hold a thousand base64-encoded values of 1 MiB each. A request holds at most 4 MiB of values.
const maxLineBytes = 64 << 20

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "testee:", err)
		os.Exit(1)
	}
}

func run() error {
	t := newTestee()
	out := &responseWriter{encoder: json.NewEncoder(os.Stdout)}
	var running sync.WaitGroup
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		var r request
		if err := r.parse(lines.Bytes()); err != nil {
			out.write(response{ID: r.ID, Error: unimplemented(err.Error())})
			continue
		}
		// Prepare requests in order, because a later request may cancel this one or use an object that it creates.
		work := t.prepare(&r)
		running.Go(func() { out.write(work()) })
	}
	running.Wait()
	t.close()
	return lines.Err()
}

type responseWriter struct {
	mu      sync.Mutex
	encoder *json.Encoder
}

func (a *responseWriter) write(response response) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.encoder.Encode(response); err != nil {
		fmt.Fprintln(os.Stderr, "testee:", err)
	}
}
