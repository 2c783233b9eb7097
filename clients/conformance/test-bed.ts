/** Three real nodes, each behind a proxy that can break its client connections. All cases of a run share one test bed. */

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Channel, createClient } from 'nice-grpc';
import {
  type AccessChange,
  AccessMode,
  AccessServiceDefinition,
  Verb,
} from '../../src/gen/kindred/v1/access.ts';
import { type PlacementNode, ProbeServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import { RealCluster, type RealNode, until } from '../../test/support/clusters/real-cluster.ts';
import { tolerantFlags } from '../../test/support/clusters/tolerant-settings.ts';
import { freePorts } from '../../tools/free-ports.ts';
import {
  BedCertificates,
  bedName,
  clientName,
  plainEnvironment,
  type TesteeEnvironment,
} from './bed-certificates.ts';
import type { ExtraVerb, NodeName, ScriptStep } from './case-file.ts';
import { FaultProxy } from './fault-proxy.ts';
import { type Change, joiningNames, MemberChanges } from './member-changes.ts';
import { ScriptedNode } from './scripted-node.ts';

const extraVerbs: Readonly<Record<ExtraVerb, Verb>> = {
  administer: Verb.VERB_ADMINISTER,
};

/** Only the largest bursts in the cases reach this quota. */
const tenantQuota = { operationsPerSecond: 6000, bytesPerSecond: 300_000_000 };
const meteredQuota = { bucket: 'metered', quota: { operationsPerSecond: 60 } };

/**
 * Enables access control. The clients under test are a tenant with a quota, who may only read, write and delete in the test bed's
 * buckets. With `extra`, they may use those verbs too, and any bucket. The test bed is an admin.
 */
async function enforcePermissions(channel: Channel, extra?: readonly ExtraVerb[]): Promise<void> {
  const verbs = [
    Verb.VERB_READ,
    Verb.VERB_WRITE,
    Verb.VERB_DELETE,
    ...(extra ?? []).map((name) => extraVerbs[name]),
  ];
  const grants = (extra === undefined ? tenantBuckets : ['*']).map((bucket) => ({
    verbs,
    bucket,
    keyPrefix: new Uint8Array(0),
  }));
  const identity = (name: string, role: string): NonNullable<AccessChange['change']> => ({
    $case: 'identity',
    value: { name, roles: [role], certificates: [], quota: name === clientName ? tenantQuota : undefined },
  });
  const changes: readonly NonNullable<AccessChange['change']>[] = [
    { $case: 'role', value: { name: 'client', grants } },
    identity(clientName, 'client'),
    identity(bedName, 'admin'),
    { $case: 'mode', value: AccessMode.ACCESS_MODE_ENFORCE },
  ];
  await createClient(AccessServiceDefinition, channel).changeAccess({
    changes: changes.map((change) => ({ change })),
  });
}

/** The buckets that the cases use, in addition to `default`. */
const buckets = [
  { name: 'narrow', siblings_warn: 3, siblings_max: 3 },
  { name: 'latest', conflict_policy: 'last-write-wins' },
  { name: 'create', blind_write: 'reject' },
  { name: 'collect', blind_write: 'add-sibling' },
  { name: 'brief', ttl_ms: 300 },
  { name: 'small', value_bytes_max: 100 },
  { name: 'one', read_level: 'one', write_level: 'one' },
  { name: 'single', replication: 1 },
  { name: 'exact', conflict_policy: 'linearizable' },
  { name: 'metered' },
];
/** The cases also use three buckets that don't exist. */
const tenantBuckets = ['default', 'no-such-bucket', 'nobody', 'nowhere', ...buckets.map(({ name }) => name)];

/** Background repair is off, so cases can rely on a replica staying stale until a read repairs it. Nodes reconnect quickly. */
const settings = [
  `buckets=${JSON.stringify(buckets)}`,
  // Membership changes and scans do work for each partition, even if it is empty.
  'cluster.partitions=64',
  'hints.bytes_max=0',
  'anti_entropy.enabled=false',
  'reads.repair_chance=0',
  'reads.hedge_factor=0',
  'heartbeat.interval_ms=100',
  // Some cases need a request to wait for a paused node, so the other nodes must not declare it failed in the meantime.
  'failure_detector.acceptable_pause_ms=20000',
  'peers.reconnect_ms=50',
  'peers.reconnect_ms_max=300',
  // Leave time for an error to reach the client on a busy machine. The two timeouts exceed their defaults by the same amount.
  'timeouts.deadline_margin_ms=2000',
  'timeouts.request_ms=7000',
  'timeouts.request_ms_max=12000',
];

/** Prefer an in-memory file system, because the cases don't test durability and some are sensitive to timing. */
const memory = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

const names: readonly NodeName[] = ['n1', 'n2', 'n3'];
/** A process can take half a minute to start while the machine is compiling five clients. */
const wholeWithinMs = 120_000;

/** If a node starts late, the cluster adds it as a voter in a later map. Cases that compare map versions need the final map. */
async function allNodesVote({ nodes }: RealCluster): Promise<void> {
  for (const node of nodes) {
    await until(async () => {
      const { status } = await node.admin.getClusterStatus({});
      return status?.members.every(({ decides }) => decides) === true;
    }, wholeWithinMs);
  }
}

export class TestBed {
  readonly #cluster: RealCluster;
  readonly #proxies: ReadonlyMap<NodeName | 'scripted', FaultProxy>;
  readonly scripted: ScriptedNode;
  /** The environment variables for the clients under test. */
  readonly environment: TesteeEnvironment;
  readonly #members: MemberChanges;
  readonly #running = new Set<NodeName>(names);
  readonly #paused = new Set<NodeName>();

  private constructor(
    cluster: RealCluster,
    proxies: ReadonlyMap<NodeName | 'scripted', FaultProxy>,
    scripted: ScriptedNode,
    members: MemberChanges,
    environment: TesteeEnvironment,
  ) {
    this.#cluster = cluster;
    this.#proxies = proxies;
    this.scripted = scripted;
    this.environment = environment;
    this.#members = members;
  }

  /** `nodeFlags` are passed to Node.js. With `isSecure`, the nodes require TLS and client certificates, and enforce permissions. */
  static async start(nodeFlags: readonly string[] = [], isSecure = false): Promise<TestBed> {
    const flags = settings.flatMap((setting) => ['--set', setting]);
    const directory = mkdtempSync(join(memory, 'kindred-conformance-'));
    const certificates = isSecure ? await BedCertificates.make(join(directory, 'certs')) : undefined;
    const cluster = await RealCluster.plan({
      flags,
      nodeFlags,
      directory,
      credentials: certificates?.clientCredentials,
      of: (id) => ({ flags: certificates?.flagsOf(id) ?? [] }),
    });
    const ports = await freePorts(names.length + 1);
    const proxies = new Map<NodeName | 'scripted', FaultProxy>();
    for (const [index, name] of names.entries()) {
      const target = cluster.nodes[index] as RealNode;
      proxies.set(name, await FaultProxy.listen(ports[index] as number, target.ports.client));
    }
    const [first] = cluster.nodes as readonly [RealNode, ...RealNode[]];
    const flagsOf = (id: string): string[] => [
      ...tolerantFlags,
      ...flags,
      ...(certificates?.flagsOf(id) ?? []),
    ];
    const credentials = certificates?.clientCredentials;
    const members = new MemberChanges(cluster.nodes, cluster.directory, flagsOf, nodeFlags, credentials);
    const scripted = await ScriptedNode.listen(certificates?.serverCredentials);
    proxies.set('scripted', await FaultProxy.listen(ports.at(-1) as number, scripted.port));
    const environment = certificates?.environment ?? plainEnvironment;
    const bed = new TestBed(cluster, proxies, scripted, members, environment);
    for (const node of cluster.nodes) node.start();
    try {
      await cluster.ready();
      await allNodesVote(cluster);
      await createClient(AccessServiceDefinition, first.channel).changeAccess({
        changes: [{ change: { $case: 'bucketQuota', value: meteredQuota } }],
      });
      if (isSecure) await enforcePermissions(first.channel);
    } catch (error) {
      const logs = bed.logs(5);
      await bed[Symbol.asyncDispose]();
      throw new Error(`the cluster failed to start:\n${logs}`, { cause: error });
    }
    return bed;
  }

  get names(): readonly NodeName[] {
    return names;
  }

  /** Resolves an endpoint name: `n1` (the node's proxy), `direct n1` (the node itself), `n4` to `n6` (joined nodes), `scripted` or `proxied scripted`. */
  endpoint(text: string): string {
    if (text === 'scripted') return this.scripted.address;
    if (text === 'proxied scripted') return this.proxy('scripted').address;
    if (joiningNames.some((name) => name === text)) return this.#members.addressOf(text);
    const [first = '', second] = text.split(' ');
    const name = names.find((each) => each === (second ?? first));
    if (name === undefined) throw new Error(`unknown endpoint "${text}"`);
    return first === 'direct' ? `127.0.0.1:${this.node(name).ports.client}` : this.proxy(name).address;
  }

  /** Resolves the addresses and identities of the members that the scripted node should advertise. */
  async placed(members: NonNullable<ScriptStep['members']>): Promise<PlacementNode[]> {
    const { nodes } = await this.node('n1').topology.getPlacement({});
    return members.map(({ at, identity }, index) => ({
      id: `m${index}`,
      address: this.endpoint(at),
      identity: identity === 'foreign' ? 1 : nodes.find(({ id }) => id === identity)?.identity,
    }));
  }

  /** Returns how far the cluster's clock is ahead of `performance.now()`. */
  async clockOffsetMicros(): Promise<number> {
    const probes = createClient(ProbeServiceDefinition, this.node('n1').channel);
    let clockMicros = 0;
    // A node that has just restarted may not report the clock yet.
    await until(async () => {
      clockMicros = (await probes.probe({})).clockMicros ?? 0;
      return clockMicros > 0;
    });
    return clockMicros - performance.now() * 1000;
  }

  proxy(name: NodeName | 'scripted'): FaultProxy {
    return this.#proxies.get(name) as FaultProxy;
  }

  node(name: NodeName): RealNode {
    return this.#cluster.nodes[names.indexOf(name)] as RealNode;
  }

  async change(name: NodeName, what: 'kill' | 'start' | 'pause' | 'resume' | 'drain'): Promise<void> {
    const node = this.node(name);
    switch (what) {
      case 'kill':
        this.#running.delete(name);
        // SIGKILL also ends a paused process.
        this.#paused.delete(name);
        await node.kill('SIGKILL');
        return;
      case 'start':
        await node.exited;
        node.start();
        this.#running.add(name);
        await this.#whole();
        return;
      case 'pause':
        this.#paused.add(name);
        node.signal('SIGSTOP');
        return;
      case 'resume':
        this.#paused.delete(name);
        node.signal('SIGCONT');
        return;
      case 'drain':
        this.#running.delete(name);
        node.signal('SIGTERM');
        return;
    }
  }

  /** Sets the permissions that the clients have in addition to reading, writing and deleting. A plaintext cluster allows everything. */
  async permit(extra?: readonly ExtraVerb[]): Promise<void> {
    if (this.environment !== plainEnvironment) await enforcePermissions(this.node('n1').channel, extra);
  }

  /** Resolves when the change has ended. */
  async changeMembers(change: Change): Promise<void> {
    await this.#members.apply(change);
  }

  /** Clears all faults, restores the original members, and waits until the cluster sees exactly these nodes as down. */
  async arrange(down: readonly NodeName[]): Promise<void> {
    for (const proxy of this.#proxies.values()) await proxy.heal();
    const wasPaused = this.#paused.size > 0;
    for (const name of this.#paused) await this.change(name, 'resume');
    await this.#members.undo();
    const toKill = down.filter((name) => this.#running.has(name));
    for (const name of toKill) await this.change(name, 'kill');
    const toStart = names.filter((name) => !down.includes(name) && !this.#running.has(name));
    for (const name of toStart) {
      await this.node(name).exited;
      this.node(name).start();
      this.#running.add(name);
    }
    if (wasPaused || toKill.length > 0 || toStart.length > 0) await this.#whole();
  }

  /** Returns the last lines of each node's log. */
  logs(linesEach: number): string {
    return this.#cluster.nodes
      .map((node) => `${node.id}:\n${node.log.trimEnd().split('\n').slice(-linesEach).join('\n')}`)
      .join('\n');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.scripted.close();
    for (const proxy of this.#proxies.values()) await proxy[Symbol.asyncDispose]();
    await this.#members[Symbol.asyncDispose]();
    await this.#cluster[Symbol.asyncDispose]();
    rmSync(this.#cluster.directory, { recursive: true, force: true });
  }

  /**
   * Waits until each running node sees exactly the running nodes. Readiness won't do: a lone node is never ready, but serves ONE.
   */
  async #whole(): Promise<void> {
    const running = names.filter((name) => this.#running.has(name));
    const away = names.filter((name) => !this.#running.has(name));
    for (const name of running) {
      await until(async () => {
        const { alarms } = await this.node(name).diagnostics.getNodeStatus({});
        const missed = names.filter((other) => alarms.some((alarm) => alarm.startsWith(`${other} is `)));
        return missed.join() === away.join();
      }, wholeWithinMs);
    }
  }
}
