import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import {
  done,
  holdingOwners,
  leadingNode,
  putOperation as put,
} from '../../test/support/services/leading-node.ts';
import { adoptMap, replace } from '../../test/support/services/wired-node.ts';
import { roundOf, stampOf } from '../core/cluster-map/stamp.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { absentSince, type LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import type { AskedAcceptor, AskedResponse } from '../replica/core/acceptor-query.ts';

const rejected: AskedResponse = { kind: 'rejected', round: 9, leader: undefined };
const passedOn = { replaces: 0, relay: false };

test('a write succeeds once a majority has stored it', async () => {
  const { keyCoordinator } = await leadingNode({ others: () => done });
  expect(await keyCoordinator.execute(put)).toMatchObject({ kind: 'written', report: { acked: 2 } });
});

test('the outcome of a write is unknown if the leader is replaced while it is in flight', async () => {
  const { keyCoordinator } = await leadingNode({
    others: ({ kind }) => (kind === 'store' ? rejected : done),
  });
  await expect(keyCoordinator.execute(put)).rejects.toMatchObject({ failure: { kind: 'contention' } });
});

test('the outcome of a write is unknown if the other acceptors do not respond by the deadline', async () => {
  const { keyCoordinator, time } = await leadingNode({
    others: ({ kind }) => (kind === 'store' ? undefined : done),
  });
  const failed = expect(keyCoordinator.execute(put)).rejects.toMatchObject({
    failure: { kind: 'quorum-timeout', outcome: 'unknown', isIdKept: false },
  });
  // The disk and the peers respond in later event-loop iterations.
  await new Promise((resolve) => setImmediate(resolve));
  time.advance(1_000);
  await failed;
});

test('without a majority nothing is sent', async () => {
  const { keyCoordinator, leaders } = await leadingNode({
    others: () => expect.unreachable('no acceptor should be called'),
    isUp: (node) => node === 'n1',
  });
  await expect(keyCoordinator.execute(put)).rejects.toMatchObject({
    failure: { kind: 'not-enough-replicas', required: 2, alive: 1 },
  });
  // Background repair doesn't start a hopeless election either.
  const place = keyCoordinator.keyOf(put.recordKey, stableOwnerClass(3));
  expect(await leaders.of(place).ready(0)).toEqual({ node: undefined, round: 0 });
});

test('a leader whose own store missed a write does not build on the stale record', async () => {
  let isBroken = false;
  const { keyCoordinator, time, ends } = await leadingNode({
    others: holdingOwners(),
    own: ({ kind }) => (isBroken && kind === 'store' ? { kind: 'unanswered' } : undefined),
  });
  await keyCoordinator.execute(put);
  isBroken = true;
  const missed = await keyCoordinator.execute(put);
  expect(ends).toEqual(['own-disk']);
  isBroken = false;
  time.advance(1_000);
  let seen: LinearizableRecord | undefined;
  const change = (state: LinearizableRecord) => {
    seen = state;
    return { value: Uint8Array.of(1), expiresAt: undefined };
  };
  await keyCoordinator.execute({ ...put, request: { ...put.request, change }, deadlineMs: 2_000 });
  expect(missed).toMatchObject({ kind: 'written', revision: seen?.revision });
});

test('a leader steps down when its own disk falls far behind', async () => {
  const { keyCoordinator, ends, store } = await leadingNode({ others: holdingOwners() });
  await keyCoordinator.execute(put);
  replace(store, { queuedBytes: Number.POSITIVE_INFINITY });
  await expect(keyCoordinator.execute({ ...put, passedOn })).rejects.toMatchObject({
    leader: { node: undefined },
  });
  expect(ends).toEqual(['own-disk']);
});

/** The last column is the leader that the node reports afterward. */
test.each<[string, AskedResponse, string | undefined]>([
  ['have corrupt records', { kind: 'corrupt', corruptionId: 1 }, 'n1'],
  ['are too busy', { kind: 'busy' }, 'n1'],
  ['cannot be reached', { kind: 'unanswered' }, undefined],
])('a leader cannot read a key because the acceptors %s', async (_why, response, node) => {
  const { keyCoordinator, ends } = await leadingNode({
    others: ({ kind }) => (kind === 'show' ? response : done),
  });
  const request = { ...put.request, change: undefined };
  await expect(keyCoordinator.execute({ ...put, request, passedOn })).rejects.toMatchObject({
    leader: { node },
  });
  expect(ends).toEqual([]);
});

test('a leader that is preempted during a read reports the new leader', async () => {
  const outbid: AskedResponse = { kind: 'rejected', round: 9, leader: { store: 2, process: 1 } };
  const { keyCoordinator } = await leadingNode({ others: ({ kind }) => (kind === 'show' ? outbid : done) });
  await expect(keyCoordinator.execute({ ...put, passedOn })).rejects.toMatchObject({
    leader: { node: 'n2', round: 9 },
  });
});

test('after a short call times out, the leader is replaced only after a second of silence', async () => {
  const asked: string[] = [];
  const leader = { store: 2, process: 1 };
  const { keyCoordinator, time } = await leadingNode({
    others: () => ({ kind: 'rejected', round: 9, leader }),
    linkOf: (node) => ({
      call: (body, _timeoutMs, responded) => {
        if (body.$case === 'leadKey')
          asked.push(`${node} ${body.value.replaces}${body.value.relay ? ' relay' : ''}`);
        responded({ kind: 'timed-out', sent: true });
      },
    }),
  });
  for (const pauseMs of [0, 0, 1_000]) {
    time.advance(pauseMs);
    void keyCoordinator.execute({ ...put, deadlineMs: time.clock.monotonicMs() + 20 }).catch(() => {});
    for (let ms = 0; ms < 10; ms++) {
      await new Promise((resolve) => setImmediate(resolve));
      time.advance(1);
    }
  }
  expect(asked.slice(0, 2)).toEqual(['n2 0', 'n2 0']);
  expect(asked.slice(2)).not.toContain('n2 0');
});

/** One peer is hung. The other has promised ballot 1 to a rival, and grants any higher ballot. */
async function afterTie(rivalStore: number) {
  let asked = 0;
  const { leaders, keyCoordinator, time } = await leadingNode({
    others: (query) => {
      if (++asked % 2 === 0) return undefined;
      const isTie = query.kind === 'promise' && query.round === 1;
      return isTie ? { kind: 'rejected', round: 1, leader: { store: rivalStore, process: 1 } } : done;
    },
  });
  const partition = leaders.of(keyCoordinator.keyOf(put.recordKey, stableOwnerClass(3)));
  let first: unknown = 'still waiting';
  void partition.ready(0).then((ready) => {
    first = ready;
  });
  for (const ms of [0, 50]) {
    time.advance(ms);
    await new Promise((resolve) => setImmediate(resolve));
  }
  return { first, partition, time };
}

test('after a tie, the acceptor with the smaller replica ID quickly takes the next ballot', async () => {
  expect((await afterTie(2)).first).toMatchObject({ round: 2, groups: [[1, 2, 3]] });
});

test('an acceptor that requests a ballot that a rival has won reports the rival as the leader', async () => {
  const lost: AskedResponse = { kind: 'rejected', round: 1, leader: { store: 2, process: 1 } };
  const { leaders, keyCoordinator } = await leadingNode({
    others: (query) => (query.kind === 'promise' && query.round === 1 ? lost : done),
  });
  const partition = leaders.of(keyCoordinator.keyOf(put.recordKey, stableOwnerClass(3)));
  expect(await partition.ready(0)).toEqual({ node: 'n2', round: 1 });
  expect(await partition.ready(0)).toEqual({ node: 'n2', round: 1 });
});

test('the loser of a tie briefly stays out of elections', async () => {
  const { first, partition, time } = await afterTie(0);
  expect(first).toEqual({ node: undefined, round: 1 });
  expect(await partition.ready(1)).toEqual({ node: undefined, round: 1 });
  time.advance(200);
  expect(await partition.ready(1)).toMatchObject({ round: 2, groups: [[1, 2, 3]] });
});

test('a read of the newest record sees a touch that not all acceptors have stored', async () => {
  const written = {
    ...absentSince(0),
    stamp: stampOf(1, 1),
    revision: stampOf(1, 1),
    value: Uint8Array.of(1),
  };
  const touched = { ...written, stamp: stampOf(1, 2), expiresAt: 2 ** 52 };
  const shows = (held: LinearizableRecord) => (query: AskedAcceptor['query']) => {
    const isWanted = query.kind === 'show' && !query.isStampEnough;
    const record = isWanted ? encodeLinearizableRecord(held, crc32) : undefined;
    return { kind: 'done', stamp: held.stamp, floor: 0, record } as const;
  };
  const { keyCoordinator } = await leadingNode({ own: shows(written), others: shows(touched) });
  const request = { ...put.request, change: undefined };
  const read = await keyCoordinator.execute({ ...put, request, seenRevision: written.revision });
  expect(read).toMatchObject({ kind: 'unchanged', state: { stamp: touched.stamp } });
});

test('a term ends when the cluster map raises the lower bound past its ballot', async () => {
  const { keyCoordinator, ends, layout } = await leadingNode({ others: holdingOwners() });
  await keyCoordinator.execute(put);
  adoptMap({ layout }, { roundsFrom: 100 });
  const { revision } = (await keyCoordinator.execute(put)) as { readonly revision: number };
  expect(ends).toEqual(['owners-changed']);
  expect(roundOf(revision)).toBe(101);
});

test('requests that wait for the first voting stores leak nothing', async () => {
  const { keyCoordinator, time, layout } = await leadingNode({ others: () => done, hasVoters: false });
  const reached = vi.spyOn(layout, 'reached');
  const begin = (): Promise<unknown> =>
    expect(keyCoordinator.execute({ ...put, deadlineMs: time.clock.monotonicMs() + 100 })).rejects.toThrow();
  for (let round = 0; round < 3; round++) {
    const failed = [begin(), begin(), begin()];
    time.advance(100);
    await Promise.all(failed);
  }
  expect(reached).toHaveBeenCalledTimes(1);
  expect(time.timersPending).toBe(0);
});
