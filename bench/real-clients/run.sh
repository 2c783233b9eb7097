#!/usr/bin/env bash
# Runs every workload of the headline benchmark with the Go clients, on a last-write-wins bucket. It needs Go and etcd, and takes
# about five minutes.
#
# Options:
#   -keys N     load N keys before measuring (default 200000)
#   -rounds N   measure each workload N times (default 2)
#   -only TEXT  run only the workloads whose name contains TEXT
#   -levers     also measure Kindred with direct routing and with a shared pipeline
set -eu

root=$(cd "$(dirname "$0")/../.." && pwd)

for tool in go etcd; do
  command -v "$tool" >/dev/null || { echo "$tool is not on the PATH; install it and try again" >&2; exit 2; }
done

flags=()
for argument in "$@"; do
  case $argument in
    -only | -only=* | --only | --only=*) flags+=("--rows${argument#*only}") ;;
    -levers | --levers) flags+=(--variants) ;;
    -keys* | -rounds* | -help) flags+=("-$argument") ;;
    *) flags+=("$argument") ;;
  esac
done

exec "$root/node_modules/.bin/node" "$root/bench/main.ts" headline --clients go --buckets lww --rows all \
  --keys 200000 --rounds 2 --seconds 4 ${flags[@]+"${flags[@]}"}
