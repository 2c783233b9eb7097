/** Retries of linearizable writes whose request IDs are no longer in the key's record, on three nodes in virtual time. */

import { afterEach, expect, test } from 'vitest';
import { requestsMax } from '../../src/core/linearizable/applied-requests.ts';
import {
  CreateBucketRequest,
  DeleteBucketRequest,
  PlanChangeRequest,
} from '../../src/gen/kindred/v1/cluster.ts';
import {
  BatchWriteRequest,
  DeleteRequest,
  GetRequest,
  Operation,
  PutRequest,
  TouchRequest,
  UpdateRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { releaseCommits } from '../../tools/releases.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { EventOwner } from './kernel/scheduler.ts';
import type { ClientConnection } from './world/client-connection.ts';
import { Cluster } from './world/cluster.ts';
import { type NodeProgram, releasedProgram, thisRelease } from './world/node-program.ts';
import { calmDisk, calmNetwork, TestWorld } from './world/test-world.ts';

const nodes = ['n1', 'n2', 'n3'];
const spare = 'n4';
const successors = [spare, 'n5', 'n6'];
const bucket = linearizableBucket.name;
const key = { bucket, key: btoa('k') };
const value = { data: btoa('v') };
const call = { timeoutMs: 2_000 };
const replayed = { report: { replayed: true } };
const applied = { report: { replayed: false } };
const bugs: string[] = [];

afterEach(() => expect(bugs.splice(0)).toEqual([]));

const optionsOf = (id: string, retry = true) => ({ requestId: btoa(id.padEnd(16)), retry });

class Scene {
  /** The release that a node runs after its next start. */
  program: NodeProgram = thisRelease;
  readonly world = new TestWorld();
  readonly cluster: Cluster;
  readonly #connections: readonly ClientConnection[];
  #down: readonly string[] = nodes;
  #writes = 0;

  constructor(comparisonMs: number, joining: readonly string[]) {
    this.cluster = new Cluster(
      this.world,
      {
        seed: 1,
        nodes: [...nodes, ...joining],
        reconfiguration: { joining, operators: [] },
        partitions: 8,
        network: calmNetwork,
        disk: calmDisk,
        clocks: [],
        // A client with this profile makes the cluster create the linearizable bucket.
        clients: [{ name: 'c1', seed: 1, operations: 0, profile: 'linearizer', pauseMs: 0, keys: [] }],
        faults: [],
        rarePaths: {},
        repair: { comparisonMs, graceMs: 10 * comparisonMs },
      },
      (node, problem) => bugs.push(`${node}: ${problem}`),
      () => this.program,
    );
    this.#connections = this.cluster.connections('c1', new EventOwner('client', 4_000));
  }

  static async start({
    program = thisRelease,
    comparisonMs = 2_000,
    joining = [spare],
  } = {}): Promise<Scene> {
    const scene = new Scene(comparisonMs, joining);
    scene.program = program;
    await scene.setDown([]);
    return scene;
  }

  get client(): ClientConnection {
    return this.#connections.find(({ node }) => !this.#down.includes(node)) as ClientConnection;
  }

  /** Cuts the power of these nodes, and starts all others. */
  async setDown(down: readonly string[]): Promise<void> {
    for (const node of down) this.cluster.kill(node, 'power');
    for (const node of this.#down) this.cluster.start(node);
    this.#down = down;
    await this.world.pass(6_000);
  }

  async succeed<Response>(request: Promise<CallResult<Response>>): Promise<Response> {
    const result = await this.world.outcome(request);
    if (result.kind === 'failed') throw new Error(result.message);
    return result.response;
  }

  send(id: string, retry = true) {
    return this.client.put(PutRequest.fromJSON({ key, value, options: optionsOf(id, retry) }), call);
  }

  put(id: string, retry = true) {
    return this.succeed(this.send(id, retry));
  }

  /** Evicts every request from the record with concurrent writes. They are marked as retries, as they are over HTTP. */
  async evict(write = (id: string): Promise<CallResult<unknown>> => this.send(id)): Promise<void> {
    const writes = Array.from({ length: requestsMax * 2 + 8 }, () => write(`other-${this.#writes++}`));
    for (const each of writes) expect(await this.succeed(each)).toMatchObject(applied);
  }

  /** Replaces all nodes in one plan, and calls `meanwhile` repeatedly until the change is complete. */
  async replaceAll(meanwhile?: () => Promise<void>): Promise<void> {
    const { client, cluster, world } = this;
    for (const node of successors) cluster.turnOn(node);
    await world.pass(6_000);
    const replace = nodes.map((oldId, at) => ({ oldId, newId: successors[at] as string }));
    const { plan } = await this.succeed(client.planChange(PlanChangeRequest.create({ replace }), call));
    await this.succeed(client.applyChange({ planId: plan?.id ?? '' }, call));
    for (let step = 0; step < 200 && cluster.maps.members.includes('n1'); step++) {
      await meanwhile?.();
      await world.pass(200);
    }
    await world.pass(10_000);
    expect(cluster.maps.members).toEqual(successors);
    this.#down = nodes;
  }

  async read() {
    const { revision, versions } = await this.succeed(this.client.get(GetRequest.fromJSON({ key }), call));
    return { revision, versions };
  }
}

test('a late retry of any kind of write is replayed', async () => {
  const scene = await Scene.start();
  const { client } = scene;
  const items: unknown[] = [];
  const onItem = (item: unknown): void => void items.push(item);
  const writes: Record<string, (options: object) => Promise<unknown>> = {
    put: (options) => client.put(PutRequest.fromJSON({ key, value, options }), call),
    conditional: (options) =>
      client.put(PutRequest.fromJSON({ key, value, condition: { present: true }, options }), call),
    delete: (options) => client.delete(DeleteRequest.fromJSON({ key, options }), call),
    touch: (options) => client.touch(TouchRequest.fromJSON({ key, ttl: { seconds: 900 }, options }), call),
    batch: (options) =>
      client.batchWrite(
        BatchWriteRequest.fromJSON({ mutations: [{ put: { key, value } }], options }),
        call,
        onItem,
      ),
    pipeline: (options) =>
      client.pipeline([Operation.fromJSON({ put: { key, value, options } })], call, onItem),
  };
  for (const [name, write] of Object.entries(writes)) {
    await scene.world.outcome(write(optionsOf(name, false)));
    await scene.evict();
    const before = await scene.read();
    const response = await scene.world.outcome(write(optionsOf(name)));
    expect(JSON.stringify([response, items.splice(0)]), name).toContain('"replayed":true');
    expect(await scene.read(), name).toEqual(before);
  }
  // This is a first attempt that its own retry has overtaken.
  expect(await scene.put('put', false)).toMatchObject(replayed);
  expect(await scene.world.outcome(scene.send('delete'))).toMatchObject({
    detail: { reason: ErrorReason.ERROR_REASON_REQUEST_ID_REUSED },
  });
});

test('a retried increment of a busy counter counts once', async () => {
  const scene = await Scene.start();
  const add = (id: string) =>
    scene.client.update(
      UpdateRequest.fromJSON({ key, changes: [{ count: 1 }], options: optionsOf(id) }),
      call,
    );
  await scene.succeed(add('late'));
  await scene.evict(add);
  const [, , retry] = [add('a'), add('b'), add('late')];
  expect(await scene.succeed(retry)).toMatchObject(replayed);
});

test('retries keep working after every node has missed writes and lost power', async () => {
  const scene = await Scene.start();
  for (const node of nodes) {
    await scene.setDown([node]);
    const { revision } = await scene.put(node, false);
    await scene.evict();
    await scene.setDown([]);
    await scene.evict();
    expect(await scene.put(node), node).toMatchObject({ ...replayed, revision });
  }
  await scene.setDown(nodes);
  await scene.setDown([]);
  const before = await scene.read();
  for (const id of nodes) await scene.world.outcome(scene.send(id));
  expect(await scene.read()).toEqual(before);
  expect(await scene.put('n3')).toMatchObject(replayed);
  await scene.evict();
});

test('prompt retries succeed if each node stops before the previous one has caught up', async () => {
  const scene = await Scene.start({ comparisonMs: 600_000 });
  await scene.evict();
  for (const node of [...nodes, ...nodes]) {
    await scene.setDown([node]);
    await scene.evict();
  }
});

test('retries keep working while a node is replaced, and if another one then fails', async () => {
  const scene = await Scene.start();
  const { client, cluster, world } = scene;
  await scene.put('late');
  await scene.evict();
  cluster.turnOn(spare);
  await world.pass(6_000);
  const change = PlanChangeRequest.create({ replace: [{ oldId: 'n3', newId: spare }] });
  const { plan } = await scene.succeed(client.planChange(change, call));
  await scene.succeed(client.applyChange({ planId: plan?.id ?? '' }, call));
  for (let write = 0; write < 60; write++) {
    expect(await scene.put(`during-${write}`)).toMatchObject(applied);
    await world.pass(500);
  }
  expect(cluster.maps.members).toEqual(['n1', 'n2', spare]);
  await scene.setDown(['n1']);
  await scene.evict();
  expect(await scene.put('late')).toMatchObject(replayed);
});

test.for([1, 32, 40])(
  'prompt retries succeed on a key that got its first %i writes during a restart',
  async (writes) => {
    const scene = await Scene.start({ comparisonMs: 600_000 });
    await scene.setDown(['n1']);
    for (let write = 0; write < writes; write++) await scene.put(`first-${write}`);
    for (const node of ['n2', 'n3', 'n1']) {
      await scene.setDown([node]);
      await scene.evict();
    }
  },
);

test.for(['an idle', 'a busy'])(
  'retries keep working after all replicas of %s key have moved',
  async (kind) => {
    const scene = await Scene.start({ joining: successors });
    // No single replica has the whole history.
    for (const node of nodes) {
      await scene.setDown([node]);
      await scene.put(node);
      await scene.evict();
      await scene.setDown([]);
    }
    const ids = ['n3'];
    await scene.evict();
    await scene.replaceAll(async () => {
      if (kind === 'an idle') return;
      const id = `during-${ids.length}`;
      ids.push(id);
      await scene.put(id);
      await scene.evict();
    });
    await scene.evict();
    const before = await scene.read();
    for (const id of nodes) await scene.world.outcome(scene.send(id));
    for (const id of ids) expect(await scene.put(id), id).toMatchObject(replayed);
    expect(await scene.read()).toEqual(before);
  },
);

test('prompt retries succeed after all replicas have moved off 0.3.0 nodes', { tags: 'slow' }, async () => {
  const program = await releasedProgram(releaseCommits['0.3.0']);
  const scene = await Scene.start({ program, joining: successors });
  scene.program = thisRelease;
  await scene.evict();
  await scene.replaceAll();
  await scene.evict();
});

test('retries keep working after every store has been rebuilt', async () => {
  const scene = await Scene.start();
  await scene.put('late');
  await scene.evict();
  for (const node of nodes) {
    await scene.setDown([node]);
    scene.cluster.wipe(node);
    await scene.setDown([]);
    await scene.world.pass(15_000);
  }
  await scene.evict();
  expect(await scene.put('late')).toMatchObject(replayed);
});

test('retries keep working after the only replica has moved', async () => {
  const scene = await Scene.start({ joining: successors });
  const settings = { conflict_policy: 'linearizable', replication: '1' };
  await scene.succeed(
    scene.client.createBucket(CreateBucketRequest.fromJSON({ name: 'single', settings }), call),
  );
  const put = (id: string) =>
    scene.client.put(
      PutRequest.fromJSON({ key: { ...key, bucket: 'single' }, value, options: optionsOf(id) }),
      call,
    );
  await scene.succeed(put('late'));
  await scene.evict(put);
  await scene.replaceAll();
  await scene.evict(put);
  expect(await scene.succeed(put('late'))).toMatchObject(replayed);
});

test('a retry fails with REQUEST_FORGOTTEN if no reachable replica has a complete history', async () => {
  const scene = await Scene.start();
  const plainPut = (id: string) => scene.send(id, false);
  await scene.setDown(['n1']);
  await scene.put('late');
  await scene.evict();
  await scene.setDown(['n2']);
  await scene.evict(plainPut);
  await scene.setDown(['n3']);
  const before = await scene.read();
  expect(await scene.world.outcome(scene.send('late'))).toMatchObject({
    detail: {
      reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
    },
  });
  expect(await scene.read()).toEqual(before);
  expect(await scene.put('first-attempt', false)).toMatchObject(applied);
});

test('a late retry does not bring back a key whose tombstone was collected', async () => {
  const scene = await Scene.start();
  await scene.put('late');
  await scene.succeed(scene.client.delete(DeleteRequest.fromJSON({ key }), call));
  await scene.world.pass(90_000);
  expect(await scene.put('late')).toMatchObject(replayed);
  expect((await scene.read()).versions).toEqual([]);
  expect(await scene.put('prompt')).toMatchObject(applied);
});

test('a recreated bucket does not replay the requests of the deleted one', async () => {
  const scene = await Scene.start();
  await scene.put('again');
  await scene.evict();
  await scene.succeed(scene.client.deleteBucket(DeleteBucketRequest.fromJSON({ name: bucket }), call));
  await scene.world.pass(20_000);
  const settings = { conflict_policy: 'linearizable' };
  await scene.succeed(
    scene.client.createBucket(CreateBucketRequest.fromJSON({ name: bucket, settings }), call),
  );
  expect(await scene.put('again')).toMatchObject(applied);
});

test('prompt retries succeed throughout a rolling upgrade from 0.3.0', { tags: 'slow' }, async () => {
  const scene = await Scene.start({ program: await releasedProgram(releaseCommits['0.3.0']) });
  scene.program = thisRelease;
  await scene.evict();
  for (const node of nodes.toReversed()) {
    await scene.setDown([node]);
    await scene.evict();
    await scene.setDown([]);
    await scene.evict();
  }
  await scene.put('late');
  await scene.evict();
  expect(await scene.put('late')).toMatchObject(replayed);
});
