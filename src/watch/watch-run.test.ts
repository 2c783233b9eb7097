import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import {
  passUntil,
  type ReplicasScript,
  scriptedReplicas,
} from '../../test/support/fakes/scripted-replicas.ts';
import { allKeys, recordRangeOf } from '../core/layout/key-range.ts';
import { FollowChanges_Step as Step } from '../gen/kindred/peer/v1/peer.ts';
import type { ResumePoint } from './core/resume-point.ts';
import { WatchHub } from './watch-hub.ts';
import { type Transfer, WatchMemory } from './watch-memory.ts';
import { WatchRun } from './watch-run.ts';
import type { WatchMessage } from './watcher.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const entry = (name: string) => ({ key: bytes(`b\0${name}`), record: bytes(name) });

/** A client that watches a bucket. `take` resolves when the client has consumed a message. */
function watching(
  script: ReplicasScript,
  isCurrentWanted: boolean,
  take: (message: WatchMessage) => Promise<void> = async () => undefined,
  resume?: ResumePoint,
) {
  const env = new FakeEnv();
  const reported: WatchMessage[] = [];
  const memory = new WatchMemory(env, 2 ** 20);
  const client = new AbortController();
  const { promise: run, resolve, reject } = Promise.withResolvers<void>();
  const leave = (): Promise<void> => {
    client.abort();
    watch.stop();
    resolve();
    return run;
  };
  const watcher = {
    signal: client.signal,
    isOpen: () => !client.signal.aborted,
    fail: (error: unknown) => {
      reject(error);
      void leave();
    },
    notify: (message: WatchMessage) => {
      reported.push(message);
      return take(message);
    },
    transfer: <Batch>(transfer: Transfer<Batch>) =>
      memory.transfer({ blockedSinceMs: undefined, disconnect: () => undefined }, transfer),
  };
  const keys = { kind: 'range', range: recordRangeOf('b', allKeys) } as const;
  const hub = new WatchHub(scriptedReplicas(env, script));
  const watch: WatchRun = new WatchRun(hub, { keys, isCurrentWanted, resume }, watcher);
  watch.start();
  return { env, told: reported, run, leave };
}

/** Partition 1 is followed on n2 until n2 loses its log. */
function losingReplica() {
  let isLost = false;
  const script: ReplicasScript = {
    replicas: [['n1'], ['n2', 'n3']],
    response: (node, { step, position }) => {
      if (node === 'n2' && isLost) return { lost: true };
      if (step !== Step.STEP_READ || node === 'n3') return undefined;
      if (node === 'n2') return { others: [{ node: 'n3', log: 1, position: 0 }] };
      return position === 0 ? { position: 1, end: 1, entries: [entry('a')] } : undefined;
    },
  };
  const lose = (): void => {
    isLost = true;
  };
  return { script, lose };
}

test('delivers the in-flight message before failing over to another replica', async () => {
  const { script, lose } = losingReplica();
  const slow = Promise.withResolvers<void>();
  const {
    env,
    told: reported,
    leave,
  } = watching(script, false, async ({ entries }) => {
    if (entries.length > 0) await slow.promise;
  });
  await passUntil(env, () => reported.length === 2);
  lose();
  const laterMs = env.clock.monotonicMs() + 3_000;
  await passUntil(env, () => env.clock.monotonicMs() > laterMs);
  // The first message after the failover has a token that is past the change.
  expect(reported.map(({ entries }) => entries.length)).toEqual([0, 1]);
  slow.resolve();
  await passUntil(env, () => reported.some(({ isSynced }) => isSynced));
  expect(reported.at(-1)?.point.places.map(({ node }) => node)).toEqual(['n1', 'n3']);
  expect(reported.some(({ isGap }) => isGap)).toBe(false);
  await leave();
});

test('a resumed watch fails over without a gap if a followed replica has lost its log', async () => {
  const { script, lose } = losingReplica();
  const before = watching(script, false);
  await passUntil(before.env, () =>
    before.told.some(({ point }) => point.isSynced && point.others.length > 0),
  );
  await before.leave();
  lose();
  const { env, told: reported, leave } = watching(script, false, undefined, before.told.at(-1)?.point);
  await passUntil(env, () => reported.at(-1)?.point.places.some(({ node }) => node === 'n3') === true);
  expect(reported.some(({ isGap }) => isGap)).toBe(false);
  await leave();
});

test('skips replicas whose stores started empty, and waits if there are no others', async () => {
  const syncing = new Set(['n1', 'n2']);
  const { env, told, leave } = watching(
    { replicas: [['n1', 'n2']], response: () => undefined, syncing },
    false,
  );
  await passUntil(env, () => env.clock.monotonicMs() > 3_000);
  expect(told).toEqual([]);
  syncing.delete('n2');
  await passUntil(env, () => told.some(({ isSynced }) => isSynced));
  expect(told.at(-1)?.point.places).toMatchObject([{ node: 'n2' }]);
  expect(told.some(({ isGap }) => isGap)).toBe(false);
  await leave();
});

test('returns to a replica that once rejected a request', async () => {
  const unable = new Set(['n1']);
  const { env, told, leave } = watching(
    { replicas: [['n1', 'n2']], response: () => undefined, unable },
    false,
  );
  const follows = (node: string) => () => told.at(-1)?.point.places[0]?.node === node;
  await passUntil(env, follows('n2'));
  await passUntil(env, () => env.clock.monotonicMs() > 11_000);
  unable.clear();
  unable.add('n2');
  await passUntil(env, follows('n1'));
  await leave();
});

test('leaves nothing running if the client disconnects on the first message', async () => {
  const left = Promise.withResolvers<void>();
  const { env, run, leave } = watching(
    { replicas: [['n1', 'n2']], response: () => undefined },
    false,
    async () => {
      void leave().then(left.resolve);
      // The watch ends before the message counts as delivered.
      await new Promise(setImmediate);
    },
  );
  await passUntil(env, () => env.clock.monotonicMs() > 3_000);
  await Promise.all([run, left.promise]);
  expect(env.timersPending).toBe(0);
});

test('ends the watch if a message cannot be delivered, even if a replica was lost at the same time', async () => {
  const { script, lose } = losingReplica();
  const slow = Promise.withResolvers<void>();
  const {
    env,
    told: reported,
    run,
  } = watching(script, false, async ({ entries }) => {
    if (entries.length > 0) await slow.promise;
  });
  await passUntil(env, () => reported.length === 2);
  lose();
  await passUntil(env, () => env.clock.monotonicMs() > 3_000);
  slow.reject(new Error('the key has no majority'));
  await expect(run).rejects.toThrow('no majority');
});

test('keeps sending changes during a listing that outlasts the log', async () => {
  const pages = 10;
  let end = 0;
  const {
    env,
    told: reported,
    leave,
  } = watching(
    {
      replicas: [['n1']],
      response: (_, { step, position, partition }) => {
        // There are 400 changes between two requests, and the log has room for 1,000.
        end += 400;
        if (step === Step.STEP_BEGIN) return { position: end, end };
        if (step === Step.STEP_SETTLE) return { end };
        if (position < end - 1_000) return { lost: true };
        if (step === Step.STEP_READ) return { position: end, end };
        const done = partition === pages;
        return { entries: [entry(`k${partition}`)], end, done, partition: partition + 1 };
      },
    },
    true,
  );
  await passUntil(env, () => reported.some(({ isSynced }) => isSynced));
  expect(reported.some(({ isGap }) => isGap)).toBe(false);
  expect(reported.filter(({ isListed }) => isListed)).toHaveLength(pages + 1);
  await leave();
});

test('sends a change that happened during the listing before it reports that it is synced', async () => {
  const { env, told, leave } = watching(
    {
      replicas: [['n1']],
      response: (_, { step, position }) => {
        // The listing omits the key, because the replica holds a deletion that will never commit.
        if (step === Step.STEP_LIST) return { end: 1 };
        if (step !== Step.STEP_READ || position > 0) return undefined;
        return { position: 1, end: 1, entries: [entry('a')] };
      },
    },
    true,
  );
  await passUntil(env, () => told.some(({ isSynced }) => isSynced));
  expect(told.map(({ entries, isSynced }) => (isSynced ? 'synced' : entries.length))).toEqual([
    0,
    1,
    'synced',
  ]);
  await leave();
});

test('reports no gap if only the subscription has lost its position', async () => {
  let polls = 0;
  const { env, told, leave } = watching(
    {
      replicas: [['n1']],
      response: (_, { step, position, omitsRecords }) => {
        if (step !== Step.STEP_READ) return undefined;
        if (omitsRecords === true) return polls++ === 0 ? { lost: true } : undefined;
        return polls > 0 && position === 0 ? { position: 1, end: 1, entries: [entry('a')] } : { position };
      },
    },
    false,
  );
  await passUntil(env, () => told.some(({ entries }) => entries.length > 0));
  expect(told.some(({ isGap }) => isGap)).toBe(false);
  await leave();
});
