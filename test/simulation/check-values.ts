/** Checks CRDTs and counters. The replicas have converged, so reading one of them is enough. */

import { crc32 } from 'node:zlib';
import { valuesOf } from '../../src/core/crdt/fields.ts';
import { decodeShownRecord } from '../../src/core/linearizable/shown-record.ts';
import type { Violation } from '../checkers/history.ts';
import { runningTotals } from '../checkers/running-totals.ts';
import { updatesCount } from '../checkers/updates-count.ts';
import type { HistoryRecorder } from '../workload/history-recorder.ts';
import { tallyOf } from '../workload/tally.ts';
import { type KeyName, pathOf } from './plan/seed-plan.ts';
import type { Cluster } from './world/cluster.ts';

export function checkValues(
  { updates, totals }: Pick<HistoryRecorder, 'updates' | 'totals'>,
  cluster: Pick<Cluster, 'observed'>,
  atMs: number,
): readonly Violation[] {
  const recordOf = ({ bucket, key }: KeyName): string | undefined =>
    cluster.observed(bucket, key).replicas[0]?.record;
  return [
    ...byKey(updates).flatMap(([key, ofKey]) => updatesCount(key, ofKey, tallyOf(recordOf(key)), atMs)),
    ...byKey(totals).flatMap(([key, ofKey]) => runningTotals(key, ofKey, countOf(recordOf(key)), atMs)),
  ];
}

function byKey<Item extends KeyName>(items: readonly Item[]): readonly (readonly [KeyName, Item[]])[] {
  return [...Map.groupBy(items, pathOf).values()].map((ofKey) => [ofKey[0] as KeyName, ofKey]);
}

/** `record` is in hexadecimal. */
function countOf(record: string | undefined): number {
  const { state } = record === undefined ? {} : decodeShownRecord(Buffer.from(record, 'hex'), crc32);
  const counter = valuesOf(state?.fields ?? []).find(({ type }) => type === 'count');
  return Number(counter?.value ?? 0);
}
