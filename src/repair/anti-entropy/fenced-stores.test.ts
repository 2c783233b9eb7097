import { beforeEach, expect, test } from 'vitest';
import { type WiredNode, wiredNode } from '../../../test/support/services/wired-node.ts';
import { nodeId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import type { HandshakeStore } from '../../core/store-process.ts';
import type { FencedStore } from '../core/store-fence.ts';
import { type ExchangeLog, openExchangeLog } from './exchange-log.ts';

const graceMs = 1_600;
const n3 = nodeId('n3');
const members = ['n1', 'n2', n3];
const ownerClass = stableOwnerClass(3);

let nowMs: number;
let mark: number;
let node: WiredNode;
let log: ExchangeLog;
beforeEach(async () => {
  nowMs = 10_000;
  mark = 1;
  node = await wiredNode({ members });
  log = await open();
});

function open(): Promise<ExchangeLog> {
  const onError = (error: unknown): void => {
    throw error;
  };
  const identity = {
    get storedMark() {
      return mark++;
    },
  };
  const [layout, store] = [node.layout, node.store.comparisons];
  return openExchangeLog({ store, runningMs: () => nowMs, identity, layout, onError }, graceMs);
}

let generation = 0;
function opened(replicaId: number, openedAtMark: number, over: Partial<HandshakeStore> = {}): HandshakeStore {
  return { replicaId, generation: ++generation, openedAtMark, formerReplicaId: 0, formerMark: 0, ...over };
}

/** Records a successful exchange with the process, and advances until collection relies on it. */
async function relyOn(process: HandshakeStore, peerMark: number): Promise<void> {
  const relied = log.counters.reliedOn;
  log.told(n3, ownerClass, { startedAtMs: nowMs, process, peerMark });
  for (let step = 0; step < 3; step++) {
    nowMs += graceMs / 2;
    await log.advance();
  }
  expect(log.counters.reliedOn).toBe(relied + 1);
}

test('rejects a store that preceded the one that is relied on', async () => {
  const first = opened(1, 0);
  expect(log.checkHandshake(n3, first)).toBeUndefined();
  await relyOn(first, 100);
  // Both a new disk and the first disk's latest state are accepted until collection relies on the new disk.
  const second = opened(2, 0);
  log.checkHandshake(n3, second);
  expect(log.checkHandshake(n3, opened(1, 200))).toBeUndefined();
  log.checkHandshake(n3, second);
  await relyOn(second, 300);
  expect(log.checkHandshake(n3, opened(1, 200))).toContain('older than deletions');
  expect(log.checkHandshake(n3, opened(2, 300))).toBeUndefined();
  expect(log.checkHandshake(n3, opened(3, 0))).toBeUndefined();
  expect(log.checkHandshake(n3, opened(3, 250, { formerReplicaId: 1, formerMark: 200 }))).toContain('older');
  log = await open();
  expect(log.checkHandshake(n3, opened(1, 200))).toContain('older than deletions');
});

test('rejects an earlier store that was only seen before this node restarted', async () => {
  log.checkHandshake(n3, opened(1, 0));
  const second = opened(2, 0);
  log.checkHandshake(n3, second);
  await node.store.flush();
  log = await open();
  await relyOn(second, 300);
  expect(log.checkHandshake(n3, opened(1, 200))).toContain('older than deletions');
});

test('does not fence a store under its former ID after it takes a new one', async () => {
  const first = opened(1, 0);
  log.checkHandshake(n3, first);
  log.told(n3, ownerClass, { startedAtMs: nowMs, process: first, peerMark: 100 });
  const copy = opened(2, 120, { formerReplicaId: 1, formerMark: 120 });
  log.checkHandshake(n3, copy);
  // Rely on the exchange with the first store.
  for (let step = 0; step < 3; step++) {
    nowMs += graceMs / 2;
    await log.advance();
  }
  expect(log.counters.reliedOn).toBe(1);
  expect(log.checkHandshake(n3, copy)).toBeUndefined();
  // Then rely on the copy, which hasn't yet recorded that all peers have accepted it.
  await relyOn(copy, 300);
  expect(log.checkHandshake(n3, opened(2, 300, { formerReplicaId: 1, formerMark: 120 }))).toBeUndefined();
  expect(log.checkHandshake(n3, opened(1, 120))).toContain('older than deletions');
});

test('does not mistake a new store for an old one when the node previously had a fast clock', async () => {
  const first = opened(1, 0);
  log.checkHandshake(n3, first);
  await relyOn(first, 1_000_000);
  expect(log.checkHandshake(n3, opened(2, 0))).toBeUndefined();
  expect(log.checkHandshake(n3, opened(2, 500))).toBeUndefined();
  expect(log.checkHandshake(n3, opened(3, 500))).toContain('older than deletions');
});

test('a store with a new ID keeps the hints of its former ID', () => {
  log.checkHandshake(n3, opened(2, 50, { formerReplicaId: 1, formerMark: 40 }));
  log.checkHandshake(nodeId('n2'), opened(9, 0));
  expect([1, 2, 9].map((id) => log.mayBeElsewhere(id, [nodeId('n2')]))).toEqual([true, true, false]);
});

test('a future replica rejects the stores that current replicas reject, even after a restart', async () => {
  const [first, second] = [opened(1, 0), opened(2, 0)];
  for (const store of [first, second]) log.checkHandshake(n3, store);
  await relyOn(second, 300);
  const reported = log.fences();
  const fenced = reported.map(({ process, mark }) => [process.replicaId, mark]);
  expect(fenced).toEqual([
    [1, Number.MAX_SAFE_INTEGER],
    [2, 300],
  ]);

  node = await wiredNode({ members });
  const next = await open();
  // The node has since received a third disk, which is the only one that the future replica has seen.
  next.checkHandshake(n3, opened(3, 350));
  await next.takeFences([...reported, { ...(reported[0] as FencedStore), node: nodeId('gone') }]);
  for (const check of [next, await open()]) {
    expect(check.checkHandshake(n3, opened(1, 400))).toContain('older than deletions');
    expect(check.checkHandshake(n3, opened(2, 299))).toContain('older than deletions');
    expect(check.checkHandshake(n3, opened(4, 299))).toContain('older than deletions');
    expect(check.checkHandshake(n3, opened(2, 300))).toBeUndefined();
    expect(check.checkHandshake(n3, opened(3, 350))).toBeUndefined();
    expect(check.lastStoreOf(n3)).toBe(3);
    expect(check.fences().map(({ process, mark }) => [process.replicaId, mark])).toEqual(fenced);
  }
  // A weaker fence doesn't replace a stricter one.
  await next.takeFences([{ node: n3, process: second, mark: 200 }]);
  expect(next.checkHandshake(n3, opened(2, 299))).toContain('older than deletions');
});
