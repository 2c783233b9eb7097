/**
 * Retries of linearizable writes whose request IDs are no longer in the key's record.
 *
 * @module-tag slow
 */

import { expect, test } from 'vitest';
import { requestsMax } from '../../../src/core/linearizable/applied-requests.ts';
import { retryWindowMs } from '../../../src/core/linearizable/request-history.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { clusterId } from '../world/node-config.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { collect, increment, keyOf, names, ttl } from './harness/requests.ts';
import { locks, shortGrace } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const nodes = ['n1', 'n2', 'n3'];
const key = keyOf('locks:k');
const value = { data: Buffer.from('v') };
const replayed = { report: { replayed: true } };
const applied = { report: { replayed: false } };
/** A node that has missed writes doesn't catch up with these settings. */
const rareExchanges = { settings: { anti_entropy: { interval_ms: 600_000 } } };
let cluster: SimulatedCluster;
let writes: number;

async function start(options?: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start({ buckets: [locks], settings: shortGrace, ...options });
  cluster.program = thisRelease;
  writes = 0;
}

const optionsOf = (id: string, retry = true) => ({ requestId: Buffer.from(id.padEnd(16)), retry });
const put = (id: string, retry = true) =>
  cluster.anyNode.keyValue.put({ key, value, options: optionsOf(id, retry) });

async function read() {
  const { revision, versions } = await cluster.anyNode.keyValue.get({ key });
  return { revision, versions };
}

/** Cuts the power of these nodes, starts the others, and leaves time for three rounds of anti-entropy. */
async function setDown(...down: readonly string[]): Promise<void> {
  for (const node of cluster.select(...nodes)) {
    if (down.includes(node.id)) node.kill('power');
    else node.start();
  }
  await Promise.all([cluster.settled(), cluster.advance(6_000)]);
}

/** Evicts every request from the record with concurrent writes. They are marked as retries, as they are over HTTP. */
async function evict(write: (id: string) => Promise<unknown> = put): Promise<void> {
  const pending = Array.from({ length: requestsMax * 2 + 8 }, () => write(`other-${writes++}`));
  for (const response of await Promise.all(pending)) expect(response).toMatchObject(applied);
}

async function replaceAll(): Promise<void> {
  await cluster.change('n1', { replace: nodes.map((oldId, index) => ({ oldId, newId: `n${index + 4}` })) });
  await cluster.until(() => cluster.select(...nodes).every(({ process }) => !process.isRunning));
}

test('a late retry of any kind of write is replayed', async () => {
  await start();
  const { keyValue } = cluster.node('n1');
  const condition = { test: { $case: 'present', value: true } } as const;
  const mutations = [{ op: { $case: 'put', value: { key, value } } } as const];
  async function* pipelined(options: object) {
    yield { operations: [{ op: { $case: 'put', value: { key, value, options } } as const }] };
  }
  const kinds: Record<string, (options: object) => Promise<unknown>> = {
    put: (options) => keyValue.put({ key, value, options }),
    conditional: (options) => keyValue.put({ key, value, condition, options }),
    delete: (options) => keyValue.delete({ key, options }),
    touch: (options) => keyValue.touch({ key, ...ttl(900), options }),
    batch: (options) => collect(keyValue.batchWrite({ mutations, options })),
    pipeline: (options) => collect(keyValue.pipeline(pipelined(options))),
  };
  for (const [kind, write] of Object.entries(kinds)) {
    await write(optionsOf(kind, false));
    await evict();
    const before = await read();
    expect(JSON.stringify(await write(optionsOf(kind))), kind).toContain('"replayed":true');
    expect(await read(), kind).toEqual(before);
  }
  // This is a first attempt that its own retry has overtaken.
  expect(await put('put', false)).toMatchObject(replayed);
  await expect(put('delete')).rejects.toHaveProperty(
    'detail.reason',
    ErrorReason.ERROR_REASON_REQUEST_ID_REUSED,
  );
});

test('a retried increment of a busy counter counts once', async () => {
  await start();
  const { keyValue } = cluster.node('n1');
  const add = (id: string) => keyValue.update({ key, changes: increment(), options: optionsOf(id) });
  await add('late');
  await evict(add);
  expect(await Promise.all(['a', 'b', 'late'].map(add))).toMatchObject([applied, applied, replayed]);
});

test('retries keep working after every node has missed writes and lost power', async () => {
  await start();
  for (const node of nodes) {
    await setDown(node);
    const { revision } = await put(node, false);
    await evict();
    await setDown();
    await evict();
    expect(await put(node), node).toMatchObject({ ...replayed, revision });
  }
  await setDown(...nodes);
  await setDown();
  const before = await read();
  await Promise.allSettled(nodes.map((id) => put(id)));
  expect(await read()).toEqual(before);
  expect(await put('n3')).toMatchObject(replayed);
  await evict();
});

test('prompt retries succeed if each node stops before the previous one has caught up', async () => {
  await start(rareExchanges);
  await evict();
  for (const node of [...nodes, ...nodes]) {
    await setDown(node);
    await evict();
  }
});

test('retries keep working while a node is replaced, and if another one then fails', async () => {
  await start();
  await put('late');
  await evict();
  const change = cluster.change('n1', { replace: [{ oldId: 'n3', newId: 'n4' }] });
  await cluster.during(change, 200, async () => {
    const id = `during-${writes++}`;
    const { revision } = await put(id).then(
      (response) => {
        expect(response).toMatchObject(applied);
        return response;
      },
      (error) => {
        // A term ends when the acceptors change, so a write that is in flight at that moment has an unknown outcome.
        expect(error.detail).toMatchObject({ reason: ErrorReason.ERROR_REASON_CONTENTION });
        return put(id);
      },
    );
    expect((await read()).revision).toBe(revision);
  });
  await cluster.until(() => !cluster.node('n3').process.isRunning);
  await cluster.powerOff('n1');
  await evict();
  expect(await put('late')).toMatchObject(replayed);
});

test.for([1, 32, 40])(
  'prompt retries succeed on a key that got its first %i writes during a restart',
  async (count) => {
    await start(rareExchanges);
    await setDown('n1');
    for (const id of names(count, 'first-')) await put(id);
    for (const node of ['n2', 'n3', 'n1']) {
      await setDown(node);
      await evict();
    }
  },
);

test.for(['an idle', 'a busy'])(
  'retries keep working after all replicas of %s key have moved',
  async (kind) => {
    await start();
    // No single replica has the whole history.
    for (const node of nodes) {
      await setDown(node);
      await put(node);
      await evict();
      await setDown();
    }
    const ids = ['n3'];
    await evict();
    await cluster.during(replaceAll(), 200, async () => {
      if (kind === 'an idle') return;
      const id = `during-${ids.length}`;
      ids.push(id);
      await put(id);
      await evict();
    });
    await evict();
    const before = await read();
    await Promise.allSettled(nodes.map((id) => put(id)));
    for (const id of ids) expect(await put(id), id).toMatchObject(replayed);
    expect(await read()).toEqual(before);
  },
);

test('retries keep working after every store has been rebuilt', async () => {
  await start();
  await put('late');
  await evict();
  for (const id of nodes) {
    const { process } = cluster.node(id);
    const { mapVersion } = process;
    await cluster.wipe(id);
    await cluster.start(id);
    // One map lists the new store, and the next one lets it vote.
    await cluster.until(() => process.mapVersion >= mapVersion + 2);
  }
  await evict();
  expect(await put('late')).toMatchObject(replayed);
});

test('retries keep working after the only replica has moved', async () => {
  await start({ buckets: [{ ...locks, replication: 1 }] });
  await put('late');
  await evict();
  await replaceAll();
  await evict();
  expect(await put('late')).toMatchObject(replayed);
});

/** Applies the request `late`, and leaves only replicas that have missed writes since. */
async function forgetLateRequest(): Promise<void> {
  await start();
  await setDown('n1');
  await put('late');
  await evict();
  await setDown('n2');
  await evict((id) => put(id, false));
  await setDown('n3');
}

test('a retry fails with REQUEST_FORGOTTEN if no reachable replica has a complete history', async () => {
  await forgetLateRequest();
  const before = await read();
  await expect(put('late')).rejects.toMatchObject({
    detail: {
      reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
    },
  });
  expect(await read()).toEqual(before);
  expect(await put('first-attempt', false)).toMatchObject(applied);
});

test('exception: a retry after 10 minutes is applied again if no replica has its request ID', async () => {
  await forgetLateRequest();
  await cluster.wipe('n2', 'n3');
  await cluster.start('n2', 'n3');
  await cluster.eventually(() => cluster.node('n1').admin.recoverCluster({ confirm: clusterId }));
  await cluster.eventually(read);
  await expect(put('late')).rejects.toThrow('its request history is too short');
  await cluster.advance(retryWindowMs + 10_000);
  expect(await put('late')).toMatchObject(applied);
});

test('a late retry does not bring back a key whose tombstone was collected', async () => {
  await start();
  await put('late');
  await cluster.delete('n1', 'locks:k');
  await cluster.until(() => cluster.holders('locks:k').length === 0);
  expect(await put('late')).toMatchObject(replayed);
  expect((await read()).versions).toEqual([]);
  expect(await put('prompt')).toMatchObject(applied);
});

test('a recreated bucket does not replay the requests of the deleted one', async () => {
  await start();
  const { admin } = cluster.node('n1');
  await put('again');
  await evict();
  await admin.deleteBucket({ name: 'locks' });
  const settings = { conflict_policy: 'linearizable' };
  await cluster.eventually(() => admin.createBucket({ name: 'locks', settings }));
  expect(await put('again')).toMatchObject(applied);
});

test('prompt retries succeed throughout a rolling upgrade', async () => {
  await start({ program: await releasedProgram(releaseCommits[previousRelease]) });
  await evict();
  for (const node of nodes.toReversed()) {
    await setDown(node);
    await evict();
    await setDown();
    await evict();
  }
  await put('late');
  await evict();
  expect(await put('late')).toMatchObject(replayed);
});
