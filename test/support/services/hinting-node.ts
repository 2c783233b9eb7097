/** One node's hints on an in-memory engine, and the writes that the node accepts while all replicas of a key are down. */

import { crc32 } from 'node:zlib';
import type { CausalContext, VersionedRecord } from '../../../src/core/causality/record.ts';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import type { HintedWrite } from '../../../src/replica/core/write-outcome.ts';
import type { HintStore } from '../../../src/storage/stores/hint-store.ts';
import { ControlledEngine } from '../fakes/controlled-engine.ts';
import type { FakeEnv } from '../fakes/fake-env.ts';
import { withManualClock } from '../fakes/manual-clock.ts';
import { intentOf } from './single-replica.ts';
import { adoptMap, bucketOf, keyOf, replace, smallRecords, type WiredNode, wiredNode } from './wired-node.ts';

/** Two replicas that the node keeps hints for. */
export const a: NodeId = nodeId('a');
export const b: NodeId = nodeId('b');
export const bucket: Bucket = bucketOf('default', 2);

export interface Store extends WiredNode {
  readonly engine: ControlledEngine;
  readonly hints: HintStore;
  readonly time: FakeEnv;
  /** The counts of replayed hints, as `peer count`. */
  readonly replayed: readonly string[];
  /** The dropped hints, as `peer reason`. */
  readonly dropped: readonly string[];
  write(name: string, value: string, context?: CausalContext): Promise<HintedWrite>;
}

/** Opens a node named `self`. Reopening it on the same engine simulates a restart. */
export async function openStore(
  engine: ControlledEngine = new ControlledEngine(),
  bytesMax = 1_000_000,
): Promise<Store> {
  const { env, time } = withManualClock(systemEnv());
  const node = await wiredNode({
    engine,
    env: { ...env, rarePath: time.rarePath },
    members: ['self', a, b, 'c'],
    buckets: [bucket],
    settings: { ...smallRecords, 'hints.bytes_max': bytesMax },
  });
  const [replayed, dropped]: [string[], string[]] = [[], []];
  replace(node.metrics, {
    hintsReplayed: (peer) => ({ add: (count) => void replayed.push(`${peer} ${count}`) }),
    hintsDropped: (peer, why) => ({ add: () => void dropped.push(`${peer} ${why}`) }),
  });
  replace(node.peers, { storedMarkOf: () => 7 });
  const write: Store['write'] = (name, value, context) => {
    const intent = intentOf(value, context && { kind: 'context', context });
    return node.hintedWrites.write({ recordKey: keyOf(name), bucket }, [a, b], intent, () => true);
  };
  return { ...node, engine, hints: node.store.hints, time, replayed, dropped, write };
}

/** Adopts a map of a membership change. If the node is leaving, the change is in its last phase. */
export function adoptChange(node: WiredNode, isLeaving = false): void {
  const other = node.layout.map.change?.other ?? node.layout.map.present;
  const members = other.members.filter(({ id }) => !isLeaving || id !== node.self);
  adoptMap(node, { present: { ...other, members }, change: { step: isLeaving ? 'cleanup' : 'copy', other } });
}

/** Gives every key these replicas, or none if its bucket is deleted. The `remote` nodes are in another region. */
export function placeKeys(
  { layout }: WiredNode,
  replicas: readonly NodeId[] | undefined,
  remote?: readonly string[],
): void {
  replace(layout, { ownersOfKey: () => replicas && { replicas, groups: [], learners: [] } });
  if (remote)
    replace(layout, { region: 'here', regionOf: (node) => (remote.includes(node) ? 'there' : 'here') });
}

/** Returns the logged warnings, as `peer count` or `peer`. */
export function warningsOf({ logged }: WiredNode): readonly string[] {
  return logged.flatMap(({ level, peer, count = '' }) => (level === 'warn' ? `${peer} ${count}`.trim() : []));
}

export function valuesOf(record: VersionedRecord | undefined): readonly string[] {
  return (record?.versions ?? []).map(({ value }) => Buffer.from(value ?? []).toString()).sort();
}

export function keep(
  { store }: WiredNode,
  name: string,
  record: VersionedRecord,
  how: { readonly counted?: boolean; readonly target?: NodeId } = {},
): Promise<unknown> {
  const { counted = false, target = a } = how;
  return store.hints.keep(target, keyOf(name), encodeRecord(record, crc32), {
    policy: 'siblings',
    receiverMark: 3,
    counted,
    madeHere: false,
    unsent: false,
    sync: true,
  });
}
