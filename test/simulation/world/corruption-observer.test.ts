import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { replicaId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { sealValue } from '../../../src/storage/value-envelope.ts';
import { done, HandMadeHistory, seen } from '../../checkers/hand-made-history.ts';
import type { MemoryLoss } from '../../checkers/history.ts';
import type { DoneWrite } from '../../checkers/known-versions.ts';
import { CorruptionObserver } from './corruption-observer.ts';

const recordKey = recordKeyOf('b', Buffer.from('k'));
const engineKey = Buffer.concat([Uint8Array.of(1, 0, 0), recordKey]);

/** Returns the violations for a record on n1 that covers some of replica a's writes. The second write was acknowledged. */
function messagesOf(
  counters: readonly [before: number, after: number],
  { acked = 2, losses = [] as readonly MemoryLoss[], rots = true } = {},
): readonly string[] {
  let nowMs = 20;
  const outcome = done('a2', seen('a2'), { acked });
  const writes = new HandMadeHistory().put('v', 10, 90, 'a2', { outcome }).history().attempts;
  const stored: ((key: Uint8Array, value: Uint8Array) => void)[] = [];
  const rot = { node: 'n1', atMs: 100, lost: 'records', keys: new Set(['b/k']) } as const;
  const observer = new CorruptionObserver({
    disks: new Map([['n1', { onStored: (listener) => stored.push(listener), onReplaced: () => {} }]]),
    placeOf: () => ({ currentReplicas: ['n1', 'n2', 'n3'], engineKey, recordKey }),
    memoryLosses: rots ? [rot, ...losses] : losses,
    mayBeCollected: () => false,
    nowMs: () => nowMs,
    writes: writes as readonly DoneWrite[],
  });
  for (const counter of counters) {
    const dot = { replica: replicaId(1), epoch: 1, counter };
    const record = encodeRecord({ clock: [dot], versions: [] }, crc32);
    for (const listener of stored) listener(engineKey, sealValue(crc32, engineKey, record));
    nowMs += 100;
  }
  return observer.violations.map(({ checker, message }) => `${checker}: ${message}`);
}

test('the replacement for a corrupt record must cover quorum-acknowledged writes', () => {
  expect(messagesOf([2, 3])).toEqual([]);
  expect(messagesOf([2, 1])).toEqual([
    expect.stringMatching(
      /^damage-restored-whole: put 1 .* acknowledged as 1\/1\/2, and n1 had it\. .* lacks it$/,
    ),
  ]);
});

test('exempts writes that the record lacked, that one node acknowledged, or that other replicas lost', () => {
  expect(messagesOf([1, 1])).toEqual([]);
  expect(messagesOf([2, 1], { acked: 1 })).toEqual([]);
  expect(messagesOf([2, 1], { losses: [{ node: 'n2', atMs: 95, lost: 'unsynced' }] })).toEqual([]);
  expect(messagesOf([2, 1], { rots: false })).toEqual([]);
  // The record was corrupted twice, and a repair of the first corruption may still be in flight.
  const earlier = { node: 'n1', atMs: 5, lost: 'records', keys: new Set(['b/k']) } as const;
  expect(messagesOf([2, 1], { losses: [earlier] })).toEqual([]);
});
