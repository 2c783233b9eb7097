/** Linearizable buckets and restarts in a 2+2+1 cluster. Time is virtual, so a request's duration counts its round trips. */

import { afterEach, expect, test } from 'vitest';
import { ApplyChangeRequest, ChangeStep, PlanChangeRequest } from '../../src/gen/kindred/v1/cluster.ts';
import { GetRequest, PutRequest, UpdateRequest } from '../../src/gen/kindred/v1/kv.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { EventOwner } from './kernel/scheduler.ts';
import { withTiebreaker } from './plan/region-scene.ts';
import { VirtualTime } from './virtual-time.ts';
import type { ClientConnection } from './world/client-connection.ts';
import { Cluster } from './world/cluster.ts';
import { clusterId } from './world/node-config.ts';
import { calmDisk, calmNetwork, TestWorld } from './world/test-world.ts';

const roundTripMs = 300;
/** The leader region is `us`, which doesn't come first by name. The region `za` has no copies. */
const ofNodes = { n1: 'us', n2: 'us', n3: 'eu', n4: 'eu', n5: 'ap', n6: 'za' };
const nodes = Object.keys(ofNodes);
const nodesIn = (region: string): string[] =>
  Object.entries(ofNodes).flatMap(([node, its]) => (its === region ? [node] : []));
const key = { bucket: linearizableBucket.name, key: btoa('k') };
const localQuorum = { consistency: 'CONSISTENCY_LEVEL_LOCAL_QUORUM' };
const call = { timeoutMs: 5_000 };
const bugs: string[] = [];

afterEach(() => expect(bugs.splice(0)).toEqual([]));

class Regions {
  readonly world = new TestWorld();
  readonly cluster = new Cluster(
    this.world,
    {
      seed: 1,
      nodes,
      partitions: 8,
      network: calmNetwork,
      disk: calmDisk,
      clocks: [],
      // A client with this profile makes the cluster create the linearizable bucket.
      clients: [{ name: 'c1', seed: 1, operations: 0, profile: 'linearizer', pauseMs: 0, keys: [] }],
      faults: [],
      rarePaths: {},
      repair: { comparisonMs: 30_000 },
      regions: {
        story: 'leaders',
        ofNodes,
        copies: withTiebreaker.copies,
        leaderRegion: 'us',
        delayMs: roundTripMs / 2,
        lagCheckMs: 1_000,
      },
    },
    (node, problem) => bugs.push(`${node}: ${problem}`),
  );
  readonly #owner = new EventOwner('client', 4_000);
  readonly #time = new VirtualTime(this.world.scheduler, this.#owner);
  readonly #connections = this.cluster.connections('c1', this.#owner);

  /** Starts all nodes, and writes the key once so that its partition has a leader. */
  static async start(): Promise<Regions> {
    const regions = new Regions();
    regions.cluster.startAll();
    await regions.world.until(() => regions.cluster.unready === undefined, 'readiness');
    await regions.world.pass(5_000);
    await regions.put('n1');
    return regions;
  }

  at(node: string): ClientConnection {
    return this.#connections.find((each) => each.node === node) as ClientConnection;
  }

  cut(region: string, others: readonly string[], on = true): void {
    for (const a of nodesIn(region))
      for (const b of others.flatMap(nodesIn)) if (a !== b) this.cluster.separate(a, b, on);
  }

  /** Waits for a request to succeed, and returns the number of round trips between regions that it took. */
  async timed<Response>(request: Promise<CallResult<Response>>): Promise<Response & { trips: number }> {
    const fromMs = this.#time.nowMs;
    const result = await this.world.outcome(request);
    if (result.kind === 'failed') throw new Error(result.message);
    return { ...result.response, trips: Math.round((this.#time.nowMs - fromMs) / roundTripMs) };
  }

  async put(node: string): Promise<{ leader: string; ballot: number; trips: number }> {
    const request = PutRequest.fromJSON({ key, value: { data: btoa(node) }, blind: {} });
    const { report, revision, trips } = await this.timed(this.at(node).put(request, call));
    const leader = ofNodes[report?.coordinator as keyof typeof ofNodes];
    return { leader, ballot: Math.floor(Number(revision) / 2 ** 26), trips };
  }

  async get(node: string): Promise<number> {
    return (await this.timed(this.at(node).get(GetRequest.fromJSON({ key }), call))).trips;
  }

  async value(node: string): Promise<string> {
    const { versions } = await this.timed(this.at(node).get(GetRequest.fromJSON({ key }), call));
    return versions
      .map(({ body }) => body?.$case === 'value' && new TextDecoder().decode(body.value.data))
      .join();
  }

  /** Plans and applies a change of the cluster, and waits for it to end. */
  async change(request: object): Promise<void> {
    const admin = this.at('n3');
    const { plan } = await this.timed(admin.planChange(PlanChangeRequest.fromJSON(request), call));
    await this.timed(admin.applyChange(ApplyChangeRequest.fromJSON({ planId: plan?.id }), call));
    for (let seconds = 0; ; seconds++) {
      const { status } = await this.timed(admin.clusterStatus(call));
      if (status?.change?.step === ChangeStep.CHANGE_STEP_UNSPECIFIED) return;
      expect(seconds, status?.waitsFor.join()).toBeLessThan(90);
      await this.world.pass(1_000);
    }
  }

  /** Writes through each of the nodes in turn, and returns the distinct terms that served the writes. */
  async terms(through: readonly string[], rounds: number): Promise<readonly string[]> {
    const terms = new Set<string>();
    for (let round = 0; round < rounds; round++) {
      for (const node of through) {
        const { leader, ballot } = await this.put(node);
        terms.add(`${leader} ${ballot}`);
      }
    }
    return [...terms];
  }
}

test('a write takes one round trip from the leader region and two from elsewhere, and a read takes one', async () => {
  const regions = await Regions.start();
  for (const [node, region] of Object.entries(ofNodes)) {
    expect(await regions.put(node)).toMatchObject({ leader: 'us', trips: region === 'us' ? 1 : 2 });
    await regions.world.pass(roundTripMs);
    expect(await regions.get(node), node).toBe(1);
  }
  expect(regions.cluster.misplaced).toBeUndefined();
  const local = GetRequest.fromJSON({ key, options: localQuorum });
  await expect(regions.timed(regions.at('n1').get(local, call))).rejects.toThrow(
    /always uses the LINEARIZABLE/,
  );
});

test.each([
  { lost: 'us', leader: 'eu' },
  { lost: 'eu', leader: 'us' },
  { lost: 'ap', leader: 'us' },
])('$leader leads while $lost is cut off, and us leads afterward', async ({ lost, leader }) => {
  const regions = await Regions.start();
  const others = ['us', 'eu', 'ap', 'za'].filter((region) => region !== lost);
  regions.cut(lost, others);
  await regions.world.pass(1_500);
  expect(await regions.terms(others.flatMap(nodesIn), 2)).toEqual([expect.stringContaining(leader)]);
  for (const node of others.flatMap(nodesIn)) {
    await regions.world.pass(roundTripMs);
    expect(await regions.get(node), node).toBe(1);
  }
  regions.cut(lost, others, false);
  // The partition stays idle, so no request arrives while its leader hands back.
  await regions.world.pass(lost === 'us' ? 65_000 : 8_000);
  expect(await regions.terms(['n3', 'n5', 'n1'], 1)).toEqual([expect.stringContaining('us')]);
});

test('the leader stays if only the link between two regions is cut', async () => {
  const regions = await Regions.start();
  const before = await regions.terms(nodes, 1);
  regions.cut('us', ['eu']);
  await regions.world.pass(1_500);
  expect(await regions.terms(nodes, 3)).toEqual(before);
  // The detour must not outlive the leader region.
  regions.cut('us', ['ap', 'za']);
  await regions.world.pass(6_000);
  expect(await regions.terms(['n3', 'n4', 'n5', 'n6'], 2)).toEqual([expect.stringContaining('eu')]);
});

test('the other replica in the leader region takes over from a dead leader', async () => {
  for (const dead of nodesIn('us')) {
    const regions = await Regions.start();
    regions.cluster.kill(dead, 'process');
    await regions.world.pass(1_500);
    expect(await regions.terms(['n6', 'n5', 'n4', 'n3'], 1)).toEqual([expect.stringContaining('us')]);
  }
});

test('values and ballots survive when the number of copies changes', { tags: ['slow'] }, async () => {
  const regions = await Regions.start();
  let before = await regions.put('n2');
  for (const [copies, leader] of [
    [{ eu: 1 }, 'eu'],
    [{ ap: 1, za: 1, us: 2 }, 'us'],
  ] as const) {
    await regions.change({ copies: { [key.bucket]: { regions: copies } } });
    expect(await regions.value('n5')).toBe('n2');
    const after = await regions.put('n2');
    expect(after.leader).toBe(leader);
    expect(after.ballot).toBeGreaterThan(before.ballot);
    expect(regions.cluster.misplaced).toBeUndefined();
    before = after;
  }
});

test('after the leader region is removed as lost, the largest region leads', { tags: ['slow'] }, async () => {
  const regions = await Regions.start();
  const before = await regions.put('n2');
  for (const node of nodesIn('us')) regions.cluster.kill(node, 'power');
  await regions.world.pass(6_000);
  await regions.change({ removeRegions: ['us'], regionsLost: true, confirm: clusterId });
  expect(await regions.value('n5')).toBe('n2');
  const after = await regions.put('n5');
  expect(after.leader).toBe('eu');
  expect(after.ballot).toBeGreaterThan(before.ballot);
});

test('a region restarts and serves local requests while it is cut off', async () => {
  const regions = await Regions.start();
  const { cluster, world } = regions;
  regions.cut('eu', ['us', 'ap', 'za']);
  for (const node of nodesIn('eu')) cluster.kill(node, 'power');
  await world.pass(1_000);
  for (const node of nodesIn('eu')) cluster.start(node);
  await world.pass(3_000);
  // This is the cluster's first CRDT, so it would fail if its storage format had to be negotiated with the other regions.
  const update = UpdateRequest.fromJSON({
    key: { ...key, bucket: 'default' },
    changes: [{ count: 1 }],
    options: localQuorum,
  });
  expect(await regions.timed(regions.at('n3').update(update, call))).toMatchObject({ trips: 0 });
});
