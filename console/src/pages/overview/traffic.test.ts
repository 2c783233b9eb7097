import { create } from '@bufbuild/protobuf';
import { durationFromMs, timestampFromMs } from '@bufbuild/protobuf/wkt';
import { expect, test } from 'vitest';
import {
  type MemberHealth,
  MemberHealthSchema,
  TrafficHistorySchema,
} from '../../gen/kindred/v1/diagnostic_pb.ts';
import { noTraffic, type Point, pointsOf, withReports } from './traffic.ts';

function report(nodeId: string, seconds: number, reads: number, { startMs = 1, latency = [0, 0, 0] } = {}) {
  const bounds = [{ nanos: 500_000 }, { nanos: 10_500_000 }, undefined];
  return create(MemberHealthSchema, {
    nodeId,
    startTime: timestampFromMs(startMs),
    uptime: durationFromMs(1000 * seconds),
    counters: { reads: BigInt(reads) },
    latency: latency.map((count, index) => ({ count: BigInt(count), upperBound: bounds[index] })),
  });
}

function polled(...samples: MemberHealth[][]): readonly Point[] {
  return pointsOf(
    samples.reduce((traffic, members, at) => withReports(traffic, members, 5000 * at), noTraffic),
  );
}

const readsOf = (...samples: MemberHealth[][]) => polled(...samples).map(({ reads }) => reads);

test("adds up the members' rates, each measured by the member's own clock", () => {
  const first = [report('a', 1, 1000), report('b', 5, 0)];
  expect(readsOf(first, [report('a', 2, 1010), report('b', 7, 10)])).toEqual([15]);
});

test('a restart or a long pause leaves a gap', () => {
  const restarted = (seconds: number, reads: number) => [report('a', seconds, reads, { startMs: 2 })];
  const samples = [[report('a', 1, 500)], restarted(2, 5), restarted(3, 15), restarted(60, 9000)];
  expect(readsOf(...samples)).toEqual([null, 10, null]);
});

test('a member that misses a sample or appears later causes no spike', () => {
  const missing = create(MemberHealthSchema, { nodeId: 'b', error: { code: 4 } });
  expect(
    readsOf(
      [report('a', 1, 0), report('b', 1, 1000)],
      [report('a', 2, 10), missing],
      [report('a', 3, 20), report('b', 3, 1020), report('c', 3, 5000)],
    ),
  ).toEqual([20, 20]);
});

test('percentiles cover the operations of all members since the previous sample', () => {
  const at = (seconds: number, a: number[], b: number[]) => [
    report('a', seconds, 0, { latency: a }),
    report('b', seconds, 0, { latency: b }),
  ];
  const points = polled(
    at(1, [0, 0, 900], [0, 0, 0]),
    at(2, [100, 100, 1000], [0, 100, 100]),
    at(3, [100, 100, 1000], [0, 100, 100]),
    at(4, [100, 100, 1001], [0, 100, 100]),
  );
  expect(points).toMatchObject([
    { p50: 0.5, p99: 10.3 },
    { p50: null, p99: null },
    { p50: 10.5, p99: 10.5 },
  ]);
});

test('keeps 15 minutes of history', () => {
  expect(polled(...Array.from({ length: 400 }, (_, at) => [report('a', at, 0)]))).toHaveLength(180);
});

test("a member's history fills the chart at once, and a member without one adds its polls", () => {
  const samples = [0, 5].map((at) => ({ uptime: durationFromMs(1000 * at), reads: BigInt(2 * at) }));
  const recorded = { ...report('a', 10, 30), history: create(TrafficHistorySchema, { samples }) };
  const before = withReports(noTraffic, [report('b', 1, 0)], 59_000);
  const traffic = withReports(before, [recorded, report('b', 2, 100)], 60_000);
  expect(pointsOf(traffic)).toMatchObject([{ atMs: 55_000, reads: 2 }, { reads: 104 }]);
  expect(pointsOf(traffic, 'a')).toMatchObject([{ reads: 2 }, { reads: 4 }]);
});
