// Package kindredtest starts an in-memory Kindred node for tests:
//
//	func TestCart(t *testing.T) {
//		server := kindredtest.Start(t)
//		carts := kindred.NewBucket[Cart](server.Client, "default")
//		...
//	}
//
// The node is a child process that runs "kindred test-server". The package uses the executable that KINDRED_BIN names,
// or else the kindred command on the PATH. The node exits when the test process does, even after a crash.
package kindredtest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	kindred "github.com/kindred-db/kindred/clients/go"
)

// hangTimeout is how long the node may take to start, respond or stop before it is killed.
const hangTimeout = time.Minute

// A Server is one in-memory node on free loopback ports. It is safe for concurrent use.
type Server struct {
	// Endpoint is the node's client address, as host:port.
	Endpoint string
	// Client is connected to the node, and is closed with it. Its default timeout is one minute, to tolerate busy machines.
	Client *kindred.Client

	mu      sync.Mutex
	process *exec.Cmd
	stdin   io.WriteCloser
	stdout  *json.Decoder
	stderr  bytes.Buffer // Read it only after the process has exited.
	stop    func() error
}

// Start starts a node and stops it when the test and its subtests have finished. opts configure [Server.Client].
func Start(t testing.TB, opts ...kindred.Option) *Server {
	t.Helper()
	s, err := New(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// New is like [Start], but the caller must call [Server.Close]. Use it in TestMain to share one node between tests.
func New(opts ...kindred.Option) (*Server, error) {
	s := &Server{process: exec.Command(cmp.Or(os.Getenv("KINDRED_BIN"), "kindred"), "test-server")}
	s.process.Stderr, s.process.WaitDelay = &s.stderr, hangTimeout
	s.stop = sync.OnceValue(s.stopProcess)
	var err error
	if s.stdin, err = s.process.StdinPipe(); err != nil {
		return nil, fmt.Errorf("kindredtest: %w", err)
	}
	stdout, err := s.process.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("kindredtest: %w", err)
	}
	s.stdout = json.NewDecoder(stdout)
	if err := s.process.Start(); err != nil {
		return nil, fmt.Errorf("kindredtest: %w. Install the kindred command with \"npm ci && npm link\" in a checkout "+
			"of Kindred, or set KINDRED_BIN to the checkout's bin/kindred.js", err)
	}
	var ready struct{ Endpoint string }
	if err := s.receive(&ready); err != nil {
		return nil, fmt.Errorf("kindredtest: the server did not start: %w", err)
	}
	s.Endpoint = ready.Endpoint
	if s.Client, err = kindred.Connect(s.Endpoint, append([]kindred.Option{kindred.WithTimeout(hangTimeout)}, opts...)...); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// Close closes the client and stops the node, which discards its data.
func (s *Server) Close() error {
	return errors.Join(s.Client.Close(), s.stop())
}

// AdvanceClock moves the node's clock forward, so that keys expire without waiting. It rounds d up to whole milliseconds.
func (s *Server) AdvanceClock(t testing.TB, d time.Duration) {
	t.Helper()
	if d < 0 {
		t.Fatalf("kindredtest: the clock can't move backward, got %v", d)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, sendErr := fmt.Fprintf(s.stdin, "{\"advanceMs\":%d}\n", (d + time.Millisecond - 1).Milliseconds())
	var reply struct {
		OK    bool
		Error string
	}
	if err := errors.Join(sendErr, s.receive(&reply)); err != nil {
		t.Fatalf("kindredtest: cannot advance the clock: %v", err)
	}
	if !reply.OK {
		t.Fatalf("kindredtest: cannot advance the clock: %s", reply.Error)
	}
}

// CreateSiblings replaces a key's versions with one sibling for each value, as if the values had been written
// concurrently. It stores a [kindred.Value] unchanged, and encodes any other value as JSON.
func (s *Server) CreateSiblings(t testing.TB, bucket, key string, values ...any) {
	t.Helper()
	if len(values) < 2 {
		t.Fatalf("kindredtest: siblings require at least two values, got %d", len(values))
	}
	read, err := s.Client.Get(t.Context(), bucket, key, kindred.WithConflictMode(kindred.ReturnAll))
	if err != nil {
		t.Fatal(err)
	}
	for i, value := range values {
		encoded, isEncoded := value.(kindred.Value)
		if !isEncoded {
			encoded.ContentType = "application/json"
			if encoded.Data, err = json.Marshal(value); err != nil {
				t.Fatalf("kindredtest: cannot encode value %d: %v", i, err)
			}
		}
		// Every put has the same context, so none of them supersedes another.
		written, err := s.Client.Put(t.Context(), bucket, key, encoded, kindred.WithCausalContext(read.CausalContext()))
		if err != nil {
			t.Fatal(err)
		}
		if written.Revision != 0 || written.VersionsHeld <= i {
			t.Fatalf("kindredtest: bucket %q doesn't keep siblings; use a bucket with kindred.PolicySiblings", bucket)
		}
	}
}

// receive reads the node's next message. If that fails, it stops the node so that the error can include its output.
func (s *Server) receive(message any) error {
	defer s.killIfHung().Stop()
	if err := s.stdout.Decode(message); err != nil {
		return errors.Join(fmt.Errorf("reading its output: %w", err), s.stop())
	}
	return nil
}

func (s *Server) stopProcess() error {
	defer s.killIfHung().Stop()
	s.stdin.Close() // The node exits when its input ends. Wait reports any failure.
	if err := s.process.Wait(); err != nil {
		return fmt.Errorf("kindredtest: %s: %w\n%s", s.process, err, &s.stderr)
	}
	return nil
}

func (s *Server) killIfHung() *time.Timer {
	return time.AfterFunc(hangTimeout, func() { s.process.Process.Kill() })
}
