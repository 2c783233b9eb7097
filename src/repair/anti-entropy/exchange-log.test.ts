import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import { nextReplicaId, nodeId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { systemEnv } from '../../env/system-env.ts';
import { digest64 } from '../../env/xxhash.ts';
import { GroupCommit } from '../../storage/engines/group-commit.ts';
import { ExchangeStore } from '../../storage/stores/exchange-store.ts';
import { sealValue } from '../../storage/value-envelope.ts';
import { type ExchangeLog, openExchangeLog } from './exchange-log.ts';

const graceMs = 1_600;
const [b, c] = [nodeId('b'), nodeId('c')];
const [two, three] = [stableOwnerClass(2), stableOwnerClass(3)];
const process = { replicaId: 7, generation: 1, openedAtMark: 50 };
const handshake = { ...process, formerReplicaId: 0, formerMark: 0 };

function arrangement(member: string, ...buckets: readonly string[]) {
  return { members: [{ id: member }], buckets: buckets.map((name) => ({ name, replication: 3 })) };
}

interface Opened {
  readonly log: ExchangeLog;
  readonly map: { present: ReturnType<typeof arrangement> };
  readonly time: { ms: number; mark: number };
  readonly engine: ControlledEngine;
  readonly commit: GroupCommit;
}

async function open(
  engine = new ControlledEngine(),
  ms = 1_000,
  others = [b, c],
  present = arrangement('first'),
): Promise<Opened> {
  const map = { number: 1, origin: 'origin', present };
  const time = { ms, mark: 900 };
  const commit = new GroupCommit({ engine, env: systemEnv() });
  const log = await openExchangeLog(
    {
      store: new ExchangeStore({ engine, crc32, commit }),
      runningMs: () => time.ms,
      identity: {
        get storedMark() {
          return time.mark;
        },
      },
      layout: {
        map,
        get others() {
          return others.map((id) => ({ id }));
        },
      } as unknown as ClusterLayout,
      onError: (error) => {
        throw error;
      },
    },
    graceMs,
  );
  return { log, map, time, engine, commit };
}

/** Records a successful exchange with `b` at time 1,010 and lets it mature. */
async function mature(opened: Opened): Promise<void> {
  const { log, time } = opened;
  time.ms = 1_010;
  log.told(b, three, { startedAtMs: 1_000, process, peerMark: 100 });
  time.ms = 1_810;
  await log.advance();
  time.ms = 2_610;
  await log.advance();
}

test('an exchange confirms earlier records immediately, then makes them collectable and deletable', async () => {
  const opened = await open();
  const { log, time } = opened;
  expect(log.of(three, [b]).confirmedBeforeMs).toBeUndefined();
  await mature(opened);
  expect(log.of(three, [b])).toMatchObject({ confirmedBeforeMs: 1_000, collectableBeforeMs: 1_000 });
  expect(log.of(three, [b]).deletableBeforeMs).toBeUndefined();
  time.ms = 2_810;
  expect(log.of(three, [b])).toMatchObject({ deletableBeforeMs: 1_000, collectedMark: 900 });
  // One replica that has never synced blocks confirmation.
  expect(log.of(three, [b, c]).confirmedBeforeMs).toBeUndefined();
  expect(log.of(two, [b]).confirmedBeforeMs).toBeUndefined();
});

test('fences a store that is relied on, even after a restart', async () => {
  const opened = await open();
  const setBack = { ...handshake, generation: 2, openedAtMark: 99 };
  expect(opened.log.checkHandshake(b, setBack)).toBeUndefined();
  await mature(opened);
  for (const { log } of [opened, await open(opened.engine)]) {
    expect(log.checkHandshake(b, setBack)).toContain('older than deletions');
    expect(log.checkHandshake(b, handshake)).toBeUndefined();
    expect(log.checkHandshake(b, { ...handshake, generation: 2, openedAtMark: 100 })).toBeUndefined();
    expect(log.checkHandshake(b, { ...handshake, replicaId: 9, openedAtMark: 0 })).toBeUndefined();
    expect(log.of(three, [b]).collectableBeforeMs).toBe(1_000);
    expect(log.latestMs).toBeGreaterThanOrEqual(2_610);
  }
});

test('discards immature exchanges when a peer returns with a different store', async () => {
  const { log, time } = await open();
  log.told(b, three, { startedAtMs: 1_000, process, peerMark: 100 });
  expect(log.checkHandshake(b, { ...handshake, generation: 2, openedAtMark: 99 })).toBeUndefined();
  expect(log.of(three, [b]).confirmedBeforeMs).toBeUndefined();
  for (time.ms = 1_000; time.ms < 5_000; time.ms += 100) await log.advance();
  expect(log.of(three, [b]).collectableBeforeMs).toBeUndefined();
});

test('the store of a non-replica may hold unseen writes, but a store that no member has cannot', async () => {
  const { log } = await open();
  expect([log.mayBeElsewhere(8, [b]), log.isElsewhere(8, [b])]).toEqual([true, false]);
  log.checkHandshake(b, handshake);
  log.checkHandshake(c, { ...handshake, replicaId: 8 });
  expect([7, 8, 9].map((id) => log.mayBeElsewhere(id, [b]))).toEqual([false, true, false]);
  expect([7, 8, 9].map((id) => log.isElsewhere(id, [b]))).toEqual([false, true, false]);
});

test('recognizes a store by its next ID after it has used up its epochs', async () => {
  const { log } = await open();
  log.checkHandshake(b, handshake);
  log.checkHandshake(c, { ...handshake, replicaId: 8, formerReplicaId: 9 });
  const next = [7, 8, 9, 10].map((id) => nextReplicaId(nextReplicaId(id)));
  expect(next.map((id) => log.mayBeElsewhere(id, [b]))).toEqual([false, true, true, false]);
  expect(next.map((id) => log.isElsewhere(id, [b]))).toEqual([false, true, true, false]);
});

test('a change of placement discards all exchanges, even across a restart, but keeps fences and known stores', async () => {
  const others = [b, c];
  const opened = await open(new ControlledEngine(), 1_000, others);
  const { log, engine, time, commit } = opened;
  const setBack = { ...handshake, generation: 2, openedAtMark: 99 };
  log.checkHandshake(b, handshake);
  log.checkHandshake(c, { ...handshake, replicaId: 8 });
  await mature(opened);
  time.ms = 4_000;
  log.told(b, three, { startedAtMs: 3_900, process, peerMark: 200 });
  opened.map.present = arrangement('second');
  log.layoutChanged();
  const nothing = {
    confirmedBeforeMs: undefined,
    collectableBeforeMs: undefined,
    deletableBeforeMs: undefined,
  };
  expect(log.of(three, [b])).toMatchObject(nothing);
  expect(log.checkHandshake(b, setBack)).toContain('older than deletions');
  // This is an earlier disk of the node, whose ID was never relied on.
  expect(log.checkHandshake(b, { ...setBack, replicaId: 17 })).toContain('older than deletions');
  expect(log.isElsewhere(8, [b])).toBe(true);
  for (time.ms = 4_000; time.ms < 8_000; time.ms += 100) await log.advance();
  expect(log.of(three, [b])).toMatchObject(nothing);

  // Exchanges under the new map survive a restart.
  log.told(b, three, { startedAtMs: 7_900, process, peerMark: 300 });
  await commit.flush();
  const next = await open(engine, 9_000, [b, c], arrangement('second'));
  expect(next.log.of(three, [b]).confirmedBeforeMs).toBe(7_900);
  expect(next.log.checkHandshake(b, setBack)).toContain('older than deletions');

  // A node that has left doesn't block collection.
  others.pop();
  opened.map.present = arrangement('third');
  log.layoutChanged();
  expect([log.mayBeElsewhere(8, [b]), log.isElsewhere(8, [b])]).toEqual([false, false]);
});

test('does not rely on an exchange that matures during a map change', async () => {
  const opened = await open();
  const { log, time, engine } = opened;
  time.ms = 1_010;
  log.told(b, three, { startedAtMs: 1_000, process, peerMark: 100 });
  time.ms = 1_810;
  await log.advance();
  time.ms = 2_610;
  engine.hold();
  const advanced = log.advance();
  opened.map.present = arrangement('third');
  log.layoutChanged();
  engine.release();
  await advanced;
  expect(log.of(three, [b]).collectableBeforeMs).toBeUndefined();
  expect(log.counters.reliedOn).toBe(0);
});

test.for(['while the node runs', 'just before a crash'])(
  'a bucket created %s keeps the exchanges',
  async (when) => {
    const opened = await open(new ControlledEngine(), 1_000, [b], arrangement('first', 'old'));
    await mature(opened);
    const present = arrangement('first', 'old', 'new');
    opened.time.ms = 4_000;
    opened.map.present = present;
    if (when === 'while the node runs') opened.log.layoutChanged();
    await opened.commit.flush();
    for (const ms of [4_000, 9_000]) {
      const { log } = await open(opened.engine, ms, [b], present);
      expect(log.of(three, [b]).collectableBeforeMs).toBe(1_000);
      expect([[...log.bucketsSinceMs], log.ownersSinceMs]).toEqual([[['new', 4_000]], 0]);
    }
  },
);

test.for([
  ['a change of placement just before a crash', 'second', undefined, undefined],
  ['the digest of the same map', 'first', 'origin', 1_000],
  ['the digest of another map', 'first', 'other', undefined],
] as const)(
  'starts after %s, without the compaction history',
  async ([, member, digested, collectableBeforeMs]) => {
    const opened = await open();
    const { engine, commit } = opened;
    await mature(opened);
    const store = new ExchangeStore({ engine, crc32, commit });
    await store.putHistory('the history');
    const key = Uint8Array.of(7, 4);
    if (digested !== undefined)
      await commit.write(
        { kind: 'put', key, value: sealValue(crc32, key, digest64(Buffer.from(digested))) },
        { sync: true },
      );
    const { log } = await open(engine, 4_000, [b, c], arrangement(member));
    expect([log.of(three, [b]).collectableBeforeMs, store.history()]).toEqual([
      collectableBeforeMs,
      undefined,
    ]);
  },
);
