package kindred_test

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// endpoints is the cluster that the examples use. TestMain overwrites it.
var endpoints = []string{"127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"}

// TestMain provides a cluster for the examples and cluster tests. It uses KINDRED_ENDPOINTS ("host:port,host:port") if
// that is set, and otherwise runs three real nodes from this repository. With -short, it skips the tests that need a
// cluster.
func TestMain(m *testing.M) {
	flag.Parse()
	stop := func() {}
	switch named := os.Getenv("KINDRED_ENDPOINTS"); {
	case testing.Short():
		flag.Set("test.skip", "^Example|^TestCluster")
	case named != "":
		endpoints = strings.Split(named, ",")
	default:
		var err error
		if stop, err = startCluster(); err != nil {
			log.Fatalf("cannot start a cluster: %v\nRun npm ci in the repository root, set KINDRED_ENDPOINTS, "+
				"or pass -short to skip the tests that need a cluster.", err)
		}
	}
	code := m.Run()
	stop()
	os.Exit(code)
}

func startCluster() (stop func(), err error) {
	base, err := freePortBase()
	if err != nil {
		return nil, err
	}
	const root = "../../"
	// The shell stops the cluster when its standard input closes, which happens even if a test kills this process.
	shell := exec.Command("sh", "-c", `"$@" & cat; kill $!; wait`, "sh",
		root+"node_modules/.bin/node", root+"src/main.ts", "dev",
		"--ephemeral", "--log-level", "warn", "--port-base", fmt.Sprint(base),
		"--set", "buckets=[{name: locks, conflict_policy: linearizable}]",
		// Don't treat a busy test machine as overload.
		"--set", "limits.queue_ms_max=5000")
	alive, err := shell.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := shell.StdoutPipe()
	if err != nil {
		return nil, err
	}
	shell.Stderr = os.Stderr
	if err := shell.Start(); err != nil {
		return nil, err
	}
	stop = func() {
		alive.Close()
		shell.Wait()
	}
	ready := make(chan error, 1)
	go func() {
		lines := bufio.NewScanner(output)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "is ready") {
				ready <- nil
				io.Copy(io.Discard, output)
				return
			}
		}
		ready <- errors.New("the cluster exited before it was ready")
	}()
	select {
	case err = <-ready:
	case <-time.After(2 * time.Minute):
		err = errors.New("timed out waiting for the cluster")
	}
	if err != nil {
		stop()
		return nil, err
	}
	for i := range endpoints {
		endpoints[i] = fmt.Sprint("127.0.0.1:", base+i)
	}
	return stop, nil
}

// freePortBase returns a base port for a three-node cluster. Three consecutive ports are free at the base, at base+100
// and at base+200.
func freePortBase() (int, error) {
	for range 100 {
		base := 23_010 + 10*rand.IntN(9)
		free := true
		for _, offset := range []int{0, 1, 2, 100, 101, 102, 200, 201, 202} {
			listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", base+offset))
			if err != nil {
				free = false
				break
			}
			listener.Close()
		}
		if free {
			return base, nil
		}
	}
	return 0, errors.New("no free ports")
}
