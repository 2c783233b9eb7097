/** A retry reports that its write wasn't applied only if no earlier attempt can take effect. */

import { status } from '@grpc/grpc-js';
import { describe, expect, test } from 'vitest';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { BlindWrite, ErrorReason, Handoff, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { bank, put, withGeneratedId } from '../../support/transaction-parts.ts';
import { at, collect, ifAbsent, increment, keyOf, ttl } from './harness/requests.ts';
import { localBucket } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const buckets = [bank, { name: 'latest', conflict_policy: 'last-write-wins' }];
const requestId = Buffer.alloc(16, 1);
const first = { options: { requestId } };
const retry = { options: { requestId, retry: true } };
const value = { data: Buffer.from('mine') };
const rejectExisting = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT } } as const;
const unknown = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN, safeToRetry: true } };
const notApplied = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED } };
let cluster: SimulatedCluster;

const via = (node: string) => cluster.node(node).keyValue;

async function start(): Promise<void> {
  cluster = await SimulatedCluster.start({ buckets });
}

/** Lets only n3 store a write, and cuts n3 off. Returns a function that ends the partition. */
async function strand(send: () => Promise<unknown>): Promise<() => Promise<void>> {
  const held = cluster.hold(({ from, call }) => from === 'n3' && call.$case === 'merge');
  const failure = expect(send()).rejects.toMatchObject(unknown);
  await cluster.until(held.hasCaught);
  await cluster.cut('n3');
  await failure;
  return async () => {
    held.release();
    await cluster.heal();
  };
}

describe('a touch', () => {
  const creations = {
    'a value with siblings': ['k', () => cluster.put('n1', 'k', '1', ttl(2))],
    'a last-write-wins value': ['latest:k', () => cluster.put('n1', 'latest:k', '1', ttl(2))],
    'a counter': [
      'k',
      () => via('n1').update({ key: keyOf('k'), changes: increment(), ttl: { seconds: 2 } }),
    ],
  } as const;
  const touch = (node: string, name: string, how: object) =>
    via(node).touch({ key: keyOf(name), ...ttl(3_600), ...how });

  test.for(Object.entries(creations))(
    'of %s has an unknown outcome while a cut-off replica may have stored it',
    async ([, [name, create]]) => {
      await start();
      await create();
      const heal = await strand(() => touch('n3', name, first));
      expect(await cluster.get('n1', name)).toEqual([]);
      await expect(touch('n1', name, retry)).rejects.toMatchObject({ code: status.ABORTED, ...unknown });

      await heal();
      expect(await touch('n1', name, retry)).toMatchObject({ applied: true, report: { replayed: true } });
      expect(await cluster.get('n1', name)).toEqual(['1']);
    },
  );

  test.for(Object.entries(creations))(
    'of %s is not applied if no replica has stored it',
    async ([, [name, create]]) => {
      await start();
      await create();
      await cluster.advance(2_100);
      expect(await touch('n1', name, retry)).toMatchObject({ applied: false });
    },
  );

  test('has an unknown outcome in a region that has never received the value', async () => {
    cluster = await SimulatedCluster.start({
      regions: { eu: 1, us: 1 },
      buckets: [localBucket('default', { eu: 1, us: 1 })],
    });
    await cluster.cut('us');
    await cluster.put('eu1', 'k', '1', ttl(30));
    expect(await touch('eu1', 'k', first)).toMatchObject({ applied: true });
    await expect(touch('us1', 'k', retry)).rejects.toMatchObject(unknown);
  });

  test("needs only a quorum if it isn't a retry, or if the key has no value that could come back", async () => {
    await start();
    await cluster.put('n1', 'expired', '1', ttl(1));
    await cluster.put('n1', 'deleted', '1', ttl(1));
    await cluster.delete('n1', 'deleted');
    await cluster.advance(1_100);
    await cluster.cut('n3');
    expect(await touch('n1', 'expired', first)).toMatchObject({ applied: false });
    expect(await touch('n1', 'deleted', retry)).toMatchObject({ applied: false });
    expect(await touch('n1', 'never-written', retry)).toMatchObject({ applied: false });
  });
});

describe("a write that the key's state rejects", () => {
  const key = keyOf('k');
  const putOther = () => cluster.put('n1', 'k', 'other');
  const count = (node: string, how?: object) => via(node).update({ key, changes: increment(), ...how });
  const writes = {
    'a put of a new key': {
      send: (node: string, how: object) => via(node).put({ key, value, ...rejectExisting, ...how }),
      interfere: putOther,
      reason: ErrorReason.ERROR_REASON_KEY_EXISTS,
    },
    'a put': {
      send: (node: string, how: object) => via(node).put({ key, value, ...how }),
      interfere: () => count('n1'),
      reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH,
    },
    'an update': { send: count, interfere: putOther, reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH },
    'an item of a batch': {
      async send(node: string, how: object) {
        const mutations = [{ op: { $case: 'put', value: { key, value, ...rejectExisting } } } as const];
        const [response] = await collect(via(node).batchWrite({ mutations, ...how }));
        if (response?.status !== undefined) throw response.status;
      },
      interfere: putOther,
      reason: ErrorReason.ERROR_REASON_KEY_EXISTS,
    },
  };

  test.for(Object.entries(writes))(
    '%s has an unknown outcome while a cut-off replica may have stored it',
    async ([name, { send, interfere, reason }]) => {
      await start();
      const heal = await strand(() => send('n3', first));
      await interfere();
      const rejected = { code: status.FAILED_PRECONDITION, detail: { ...unknown.detail, reason } };
      // An update fails earlier, because it can't claim its request ID.
      await expect(send('n1', retry)).rejects.toMatchObject(name === 'an update' ? unknown : rejected);

      await heal();
      await cluster.inSync('k');
      expect(await cluster.get('n1', 'k')).toHaveLength(2);
    },
  );

  test.for(Object.entries(writes))(
    '%s has an unknown outcome only as a retry, whose first attempt may be in the network',
    async ([, { send, interfere, reason }]) => {
      await start();
      await interfere();
      await expect(send('n1', first)).rejects.toMatchObject({ detail: { ...notApplied.detail, reason } });
      await expect(send('n1', retry)).rejects.toMatchObject({ detail: { ...unknown.detail, reason } });
    },
  );

  test('a retry in a linearizable bucket is not applied only if a revision or a start deadline rules out its first attempt', async () => {
    await start();
    const { context } = await cluster.put('n1', 'bank:k', 'old');
    await cluster.put('n1', 'bank:k', 'other');
    const send = (more: object) =>
      cluster.put('n1', 'bank:k', 'mine', { ...rejectExisting, ...retry, ...more });
    await expect(send({})).rejects.toMatchObject(unknown);
    await expect(send({ causality: { $case: 'context', value: context } })).rejects.toMatchObject(notApplied);
    await expect(send({ options: { ...retry.options, startAfterMicros: 1 } })).rejects.toMatchObject(
      notApplied,
    );
  });

  test('a write has an unknown outcome if a fallback node may have stored it', async () => {
    await start();
    await count('n1');
    for (const options of [
      { ...retry.options, handoff: Handoff.HANDOFF_SLOPPY },
      at('any', retry.options).options,
    ])
      await expect(via('n1').put({ key, value, options })).rejects.toMatchObject(unknown);
  });

  test('a conditional put of a linearizable key stays unapplied when a former leader returns with it', async () => {
    await start();
    const { report } = await cluster.put('n1', 'bank:k', 'other');
    const leader = report?.coordinator as string;
    const [second, third] = cluster.ids.filter((id) => id !== leader) as [string, string];
    const held = cluster.hold(
      ({ from, call }) =>
        from === leader && call.$case === 'askOwner' && call.value.step === AskOwner_Step.STEP_STORE,
    );
    const deletion = expect(cluster.delete(leader, 'bank:k')).rejects.toMatchObject({
      detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN },
    });
    await cluster.until(held.hasCaught);
    const attempt = cluster.put(leader, 'bank:k', 'mine', { ...ifAbsent, ...first });
    const failure = expect(attempt).rejects.toMatchObject(unknown);
    await cluster.advance(50);
    await cluster.cut(leader);
    await Promise.all([deletion, failure]);
    const response = await cluster.put(second, 'bank:k', 'mine', { ...ifAbsent, ...retry });
    expect(response.applied).toBe(false);

    await cluster.kill(third);
    await cluster.heal();
    expect(await cluster.get(second, 'bank:k')).toEqual(['other']);
  });

  test('a waiter that must wait for its turn does not get the lock from a former leader', async () => {
    await start();
    let leader = '';
    const held = cluster.hold(({ from, call }) => {
      if (call.$case !== 'askOwner' || call.value.step !== AskOwner_Step.STEP_STORE) return false;
      leader ||= from;
      return from === leader;
    });
    const lock = (node: string, how: object) =>
      cluster.put(node, 'bank:k', 'ann', { ...ifAbsent, ...ttl(3_000), waiterId: 'ann', ...how });
    const failure = expect(lock('n1', first)).rejects.toMatchObject(unknown);
    await cluster.until(held.hasCaught);
    await cluster.cut(leader);
    await failure;
    const [second, third] = cluster.ids.filter((id) => id !== leader) as [string, string];
    await collect(via(second).waitForLock({ key: keyOf('bank:k'), waiterId: 'ben' }));
    expect((await lock(second, retry)).applied).toBe(false);

    await cluster.kill(third);
    await cluster.heal();
    expect(await cluster.eventually(() => cluster.get(second, 'bank:k'))).toEqual([]);
  });
});

describe('a write that is rejected before it reaches its key', () => {
  const key = keyOf('k');
  const writes = {
    put: (how: object) => via('n1').put({ key, value, ...how }),
    delete: (how: object) => via('n1').delete({ key, ...how }),
    touch: (how: object) => via('n1').touch({ key, ...ttl(1), ...how }),
    update: (how: object) => via('n1').update({ key, changes: increment(), ...how }),
    'linearizable put': (how: object) => via('n1').put({ key: keyOf('bank:k'), value, ...how }),
    transaction: (how: object) => via('n1').transact({ mutations: [put('k', 'mine')], ...how }),
  };
  const unavailable = {
    code: status.UNAVAILABLE,
    detail: { reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS },
  };

  test.for(Object.entries(writes))('only the retry of a %s has an unknown outcome', async ([, send]) => {
    await start();
    await cluster.kill('n2', 'n3');
    const errors = [await send(first).catch((error) => error), await send(retry).catch((error) => error)];
    expect(errors).toMatchObject([notApplied, unknown]);
    expect(errors).toMatchObject([unavailable, unavailable]);
  });

  test('an invalid retry is not applied, because every attempt is invalid', async () => {
    await start();
    await cluster.kill('n3');
    await expect(via('n1').put({ key, ...retry })).rejects.toMatchObject(notApplied);
    await expect(via('n1').put({ key: keyOf('missing:k'), value, ...retry })).rejects.toMatchObject(
      notApplied,
    );
  });

  test('the error describes one attempt if client libraries mark every later attempt', async () => {
    await start();
    await cluster.kill('n2', 'n3');
    await expect(writes.transaction(withGeneratedId(1, true))).rejects.toMatchObject(notApplied);
  });
});
