#!/usr/bin/env bash
# Compares Kindred with etcd, each through its own Go client. It needs Linux, Go, curl and etcd, and takes about four minutes.
#
# Options:
#   -keys N     load at least N keys before measuring (default 200000)
#   -rounds N   measure each workload N times (default 2)
#   -only TEXT  run only the workloads whose label contains TEXT
#   -levers     also measure Kindred with direct routing and with a shared pipeline
set -u

etcd_client_version=v3.7.5
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)

for tool in go curl etcd; do
  command -v "$tool" >/dev/null || { echo "$tool is not on the PATH; install it and try again" >&2; exit 2; }
done

work=$(mktemp -d)
kindred_pids=()
etcd_pids=()
trap 'kill "${kindred_pids[@]}" "${etcd_pids[@]}" 2>/dev/null; wait; rm -rf "$work"' EXIT

# Build in a temporary module, so that the etcd client never becomes a dependency of clients/go.
cp "$here/main.go" "$work"
(
  cd "$work" &&
    go mod init realclients &&
    go mod edit -require "go.etcd.io/etcd/client/v3@$etcd_client_version" \
      -replace "github.com/kindred-db/kindred/clients/go=$root/clients/go" &&
    go mod tidy &&
    go build -o load .
) >"$work/build.log" 2>&1 || { cat "$work/build.log" >&2; exit 2; }

members=()
peers=
for n in 1 2 3; do
  members+=(--member "n$n@127.0.0.1:2810$n:2811$n:2812$n")
  peers="$peers,e$n=http://127.0.0.1:2821$n"
done

for n in 1 2 3; do
  "$root/node_modules/.bin/node" "$root/src/main.ts" server --node "n$n" "${members[@]}" --data "$work/n$n" \
    --set 'buckets=[{name: lww, conflict_policy: last-write-wins}]' >"$work/n$n.log" 2>&1 &
  kindred_pids+=($!)
  etcd --name "e$n" --data-dir "$work/e$n" --initial-cluster "${peers#,}" \
    --listen-client-urls "http://127.0.0.1:2820$n" --advertise-client-urls "http://127.0.0.1:2820$n" \
    --listen-peer-urls "http://127.0.0.1:2821$n" --initial-advertise-peer-urls "http://127.0.0.1:2821$n" >"$work/e$n.log" 2>&1 &
  etcd_pids+=($!)
done

is_ready() { [ "$(curl -s -m 1 "127.0.0.1:2812$1/readyz")" = ready ]; }
for n in 1 2 3; do
  for _ in $(seq 300); do is_ready "$n" && break; sleep 0.1; done
  is_ready "$n" || { echo "node n$n did not become ready:" >&2; tail -n 3 "$work/n$n.log" >&2; exit 2; }
done
sleep 2 # Give etcd time to elect a leader.

"$work/load" -kindred 127.0.0.1:28101,127.0.0.1:28102,127.0.0.1:28103 -kindred-pids "${kindred_pids[*]}" \
  -etcd 127.0.0.1:28201,127.0.0.1:28202,127.0.0.1:28203 -etcd-pids "${etcd_pids[*]}" "$@" || exit

echo "disk per node: Kindred $(du -sm "$work/n1" | cut -f1) MiB, etcd $(du -sm "$work/e1" | cut -f1) MiB"
