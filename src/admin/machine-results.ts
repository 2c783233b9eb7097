/** Combines the responses of a machine's shards into the response that a node without shards would give. */

import { status } from '@grpc/grpc-js';
import type { Duration } from '../gen/google/protobuf/duration.ts';
import type { GetHotSpotsResponse, HotKey, MeasureDivergenceResponse } from '../gen/kindred/v1/diagnostic.ts';
import { type LongRunning, LongRunning_State as State } from '../gen/kindred/v1/operation.ts';
import { ErrorDetail, Key } from '../gen/kindred/v1/types.ts';

/** A machine's operation has the first of these states that one of its shards has. */
const statePriority: readonly State[] = [
  State.STATE_RUNNING,
  State.STATE_FAILED,
  State.STATE_CANCELLED,
  State.STATE_DONE,
];

/** `missing` lists the shards that are down or have forgotten their part. The operation then can't count as done. */
export function machineOperation(
  { id, machine }: { readonly id: string; readonly machine: string },
  parts: readonly [LongRunning, ...LongRunning[]],
  missing: readonly string[],
): LongRunning {
  const rank = ({ state, counters }: LongRunning): number =>
    2 * statePriority.indexOf(state) + (counters['peers_skipped'] ? 0 : 1);
  const shown = parts.reduce((best, part) => (rank(part) < rank(best) ? part : best));
  const isRunning = shown.state === State.STATE_RUNNING;
  const counters: Record<string, number> = {};
  for (const [name, count] of parts.flatMap((part) => Object.entries(part.counters)))
    counters[name] = (counters[name] ?? 0) + count;
  const combined = {
    ...shown,
    id,
    nodeId: machine,
    progress: sum(parts, ({ progress }) => progress) / (parts.length + missing.length),
    startedAt: inOrder(parts.map(({ startedAt }) => startedAt))[0],
    finishedAt: isRunning ? undefined : inOrder(parts.map(({ finishedAt }) => finishedAt)).at(-1),
    counters,
    detail: shown.detail === '' ? '' : `${shown.nodeId}: ${shown.detail}`,
    error: shown.error && { ...shown.error, message: `${shown.nodeId}: ${shown.error.message}` },
  };
  if (isRunning || missing.length === 0) return combined;
  const message = `the result of ${missing.join(', ')} is unknown, because a shard forgets its operations when it stops: run the ${shown.kind} again`;
  const error = { code: status.ABORTED, message, detail: ErrorDetail.create({ safeToRetry: true }) };
  return { ...combined, state: State.STATE_FAILED, error };
}

export function machineHotSpots(parts: readonly GetHotSpotsResponse[], limit: number): GetHotSpotsResponse {
  const busiest = <Spot extends { operationsPerSecond: number }>(
    spots: readonly Spot[],
    nameOf: (spot: Spot) => string,
  ): Spot[] =>
    [...Map.groupBy(spots, nameOf).values()]
      .map((same) => ({ ...(same[0] as Spot), operationsPerSecond: sum(same, rateOf) }))
      .sort((a, b) => rateOf(b) - rateOf(a))
      .slice(0, limit);
  const keyName = ({ key }: HotKey): string => Key.encode(Key.create(key)).finish().join();
  return {
    period: inOrder(parts.map(({ period }) => period)).at(-1),
    operationsPerSecond: sum(parts, rateOf),
    read: busiest(
      parts.flatMap(({ read }) => read),
      keyName,
    ),
    written: busiest(
      parts.flatMap(({ written }) => written),
      keyName,
    ),
    deadScans: busiest(
      parts.flatMap(({ deadScans }) => deadScans),
      keyName,
    ),
    callers: busiest(
      parts.flatMap(({ callers }) => callers),
      ({ name }) => name,
    ),
  };
}

export function machineDivergence(parts: readonly MeasureDivergenceResponse[]): MeasureDivergenceResponse {
  return {
    sampled: sum(parts, ({ sampled }) => sampled),
    divergent: sum(parts, ({ divergent }) => divergent),
    unknown: sum(parts, ({ unknown }) => unknown),
    oldestDivergence: inOrder(parts.map(({ oldestDivergence }) => oldestDivergence)).at(-1),
    unansweredBy: [...new Set(parts.flatMap(({ unansweredBy }) => unansweredBy))].sort(),
  };
}

/** Compares two durations or two timestamps. */
export function compareTimes(a: Duration | undefined, b: Duration | undefined): number {
  return (a?.seconds ?? 0) - (b?.seconds ?? 0) || (a?.nanos ?? 0) - (b?.nanos ?? 0);
}

function inOrder(times: readonly (Duration | undefined)[]): Duration[] {
  return times.flatMap((time) => time ?? []).sort(compareTimes);
}

function rateOf({ operationsPerSecond }: { readonly operationsPerSecond: number }): number {
  return operationsPerSecond;
}

function sum<Item>(items: readonly Item[], amountOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
