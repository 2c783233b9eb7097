/**
 * Flips bits in the files of a stopped node in a real cluster. After a restart, the node must do one of two things. It can serve,
 * never return wrong data, and converge with its peers. Or it can exit with code 3 and give recovery advice, which the test
 * follows.
 */

import { closeSync, openSync, readdirSync, readSync, rmSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { ReplicaView } from '../../src/gen/kindred/v1/diagnostic.ts';
import { ConsistencyLevel, type Version } from '../../src/gen/kindred/v1/types.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  sayViolations,
  shown,
} from '../campaign/campaign.ts';
import { RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

export interface FlipRoundsOptions {
  /** The total number of bits to flip. More are flipped only if none of them corrupted anything. */
  readonly flips: number;
  /** Half of the restarts follow one flipped bit, and the rest follow up to this many. */
  readonly batchMax: number;
}

/** All states of one key, ending with the current one. `undefined` means deleted. */
interface Known {
  readonly key: Buffer;
  readonly states: (Buffer | undefined)[];
}

const keyCount = 90;
const rewrittenPerBatch = 12;
const startsMaxWithoutCorruption = 50;
const callsAtOnce = 16;
const { CONSISTENCY_LEVEL_ONE, CONSISTENCY_LEVEL_QUORUM, CONSISTENCY_LEVEL_ALL } = ConsistencyLevel;

export function flipRounds(flips: FlipRoundsOptions): Campaign {
  const describes = 'flips bits in the files of a stopped node, which must never serve corrupt data';
  return { name: 'flip', describes, run: (options) => runFlipRounds({ ...options, ...flips }) };
}

/** Stops at the first batch with a violation. */
async function runFlipRounds(options: FlipRoundsOptions & CampaignOptions): Promise<readonly Figure[]> {
  const { engine, directory, say } = options;
  const onStart = directory.note.bind(directory);
  await using cluster = await RealCluster.start({ engine, directory: directory.path, onStart });
  const run = new FlipRun(cluster, options);
  await run.rewrite(keyCount);
  // Restart repeatedly to produce tables, multiple logs and freed pages.
  for (let start = 0; start < 2; start++) {
    await run.rewrite(keyCount / 3);
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
    for (const node of cluster.nodes) node.start();
    await cluster.ready();
  }
  const { result } = run;
  // Flips that hit nothing important prove nothing, so flip more in that case.
  const enough = (): boolean =>
    result.flips >= options.flips &&
    (result.sound < result.starts || result.starts >= startsMaxWithoutCorruption);
  while (!enough() && run.violations.length === 0) {
    await run.batch();
    say(`${result.flips} flips, ${result.starts} starts, ${result.failedStarts} failed starts`);
  }
  sayViolations(say, run.violations);
  return [
    atLeast('bits flipped', result.flips, options.flips),
    shown('starts', result.starts),
    atLeast('starts after a flip hit live data', result.starts - result.sound, 1),
    shown('starts that failed with the advice to empty the directory', result.failedStarts),
    shown('starts with a lost log tail', result.tailDropped),
    shown('records', `${result.corrupt} corrupt, ${result.absent} missing, ${result.older} stale`),
    none('violations', run.violations.length),
  ];
}

class FlipRun {
  /** `sound` counts the starts after which every record was correct. The last three fields count records on the affected node. */
  readonly result = {
    flips: 0,
    starts: 0,
    failedStarts: 0,
    tailDropped: 0,
    sound: 0,
    corrupt: 0,
    absent: 0,
    older: 0,
  };
  readonly violations: string[] = [];
  readonly #cluster: RealCluster;
  readonly #options: FlipRoundsOptions;
  readonly #random: SeededRandom;
  readonly #known: Known[];
  #what = '';

  constructor(cluster: RealCluster, options: FlipRoundsOptions & CampaignOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#random = new SeededRandom(options.seed);
    this.#known = Array.from({ length: keyCount }, (_, index) => ({
      key: Buffer.from(`key-${index}${index % 9 === 0 ? '-long'.repeat(100) : ''}`),
      states: [undefined],
    }));
  }

  /** Writes new states for some keys to all replicas. */
  async rewrite(count: number): Promise<void> {
    const chosen = new Set(Array.from({ length: count }, () => this.#random.pick(this.#known)));
    await forAll([...chosen], async (known) => {
      const remove = known.states.length > 1 && this.#random.percent(10);
      const length = this.#random.percent(5) ? 20_000 : this.#random.between(10, 1_500);
      const data = Buffer.from(Array.from({ length }, () => this.#random.below(256)));
      const node = this.#random.pick(this.#cluster.nodes);
      const strength = { $case: 'consistency', value: CONSISTENCY_LEVEL_ALL } as const;
      const key = { bucket: '', key: known.key };
      if (remove) await node.keyValue.delete({ key, options: { strength } });
      else await node.keyValue.put({ key, value: { data }, options: { strength } });
      known.states.push(remove ? undefined : data);
    });
  }

  /** Stops a node, flips bits in its files, restarts it and checks every read. */
  async batch(): Promise<void> {
    const { nodes } = this.#cluster;
    const { result } = this;
    const random = this.#random;
    const victim = random.pick(nodes);
    const healthy = random.pick(nodes.filter((node) => node !== victim));
    const most = Math.max(1, Math.min(this.#options.batchMax, this.#options.flips - result.flips));
    const count = result.starts % 2 === 0 ? 1 : random.between(1, most);
    await this.rewrite(rewrittenPerBatch);
    await victim.kill(random.percent(50) ? 'SIGTERM' : 'SIGKILL');
    const flipped = Array.from({ length: count }, () => flipBit(victim.data, random));
    this.#what = `${victim.id} after ${flipped.join(', ')}`;
    result.flips += count;
    result.starts++;
    victim.start();
    let outcome = await startOf(victim);
    const tailDropped = /partially written batch|may lack acknowledged writes/.test(victim.log);
    if (tailDropped) {
      result.tailDropped++;
      outcome = await this.#startAsAnother(victim, outcome);
    }
    if (outcome === 'ready') {
      await this.#cluster.ready();
      await this.#checkReplica(victim, healthy, tailDropped);
    } else if (!(await this.#startEmpty(victim, outcome))) return;
    await this.#checkQuorum(victim);
    await this.#checkConvergence(victim, healthy);
    if (!victim.isRunning) this.#wrong(`the node exited with ${await victim.exited}: ${lastLines(victim)}`);
  }

  /** If the lost log tail had been reported as durable, the peers reject the node, and it must restart as a new replica. */
  async #startAsAnother(victim: RealNode, outcome: string): Promise<string> {
    // This rejects if the node exits, which is checked below.
    await this.#cluster.ready().catch(() => undefined);
    if (!victim.isRunning) await victim.exited;
    if (!/was rolled back/.test(victim.log)) return outcome;
    const code = await victim.exited;
    if (code !== SERVER_EXIT.storage) this.#wrong(`the node exited with ${code} after its peers rejected it`);
    victim.start();
    return await startOf(victim);
  }

  /** Follows the advice to empty the directory. Returns false if the node didn't exit with the right code and advice. */
  async #startEmpty(victim: RealNode, outcome: string): Promise<boolean> {
    const says = /empty (the )?data directory/i.test(victim.log);
    if (outcome !== `exit ${SERVER_EXIT.storage}` || !says) {
      this.#wrong(`the node did not start: ${outcome}: ${lastLines(victim)}`);
      return false;
    }
    this.result.failedStarts++;
    rmSync(victim.data, { recursive: true });
    victim.start();
    await this.#cluster.ready();
    return true;
  }

  /** Checks through Inspect and reads at ONE that each record on the affected node is correct, reported as corrupt, or absent. */
  async #checkReplica(victim: RealNode, healthy: RealNode, tailDropped: boolean): Promise<void> {
    const { result } = this;
    const before = result.corrupt + result.absent + result.older;
    await forAll(this.#known, async (known) => {
      const replicas = await inspect(healthy, known.key);
      const view = replicas.find((replica) => replica.nodeId === victim.id);
      let absent = false;
      if (view === undefined) this.#wrong(`no replica view for ${name(known)}`);
      else if (view.damaged) result.corrupt++;
      else if (view.error !== undefined) this.#wrong(`${view.error.message}, ${name(known)}`);
      else if (view.storedBytes === 0 && known.states.length > 1) {
        result.absent++;
        absent = true;
      } else if (this.#check(known, view.versions, tailDropped, 'holds') === 'older') result.older++;
      const { versions } = await get(victim, known.key, CONSISTENCY_LEVEL_ONE);
      if (!(absent && versions.length === 0))
        this.#check(known, versions, tailDropped, 'a read at ONE returned');
    });
    if (result.corrupt + result.absent + result.older === before) result.sound++;
  }

  async #checkQuorum(victim: RealNode): Promise<void> {
    await forAll(this.#known, async (known) => {
      const { versions } = await get(victim, known.key, CONSISTENCY_LEVEL_QUORUM);
      this.#check(known, versions, false, 'a read at QUORUM returned');
    });
  }

  /** Checks that read repair brings all replicas to the same, correct state. */
  async #checkConvergence(victim: RealNode, healthy: RealNode): Promise<void> {
    await forAll(this.#known, async (known) => {
      let replicas: readonly ReplicaView[] = [];
      try {
        await until(async () => {
          const { versions } = await get(victim, known.key, CONSISTENCY_LEVEL_ALL);
          this.#check(known, versions, false, 'a read at ALL returned');
          replicas = await inspect(healthy, known.key);
          return (
            replicas.every(({ damaged: corrupt, error }) => !corrupt && error === undefined) &&
            equal(replicas)
          );
        });
      } catch (error) {
        const cause = String((error as Error).cause ?? '');
        this.#wrong(`${name(known)} does not converge ${cause}: ${JSON.stringify(replicas.map(summary))}`);
      }
      for (const { nodeId, versions } of replicas) this.#check(known, versions, false, `${nodeId} holds`);
    });
  }

  #check(
    known: Known,
    versions: readonly Version[],
    olderAllowed: boolean,
    where: string,
  ): 'right' | 'older' | 'wrong' {
    const [version] = versions;
    const data = version?.body?.$case === 'value' ? Buffer.from(version.body.value.data) : undefined;
    const same = (state: Buffer | undefined): boolean =>
      state === undefined ? data === undefined : data !== undefined && state.equals(data);
    if (versions.length <= 1 && same(known.states.at(-1))) return 'right';
    if (olderAllowed && versions.length <= 1 && known.states.some(same)) return 'older';
    const earlier = known.states.some(same) ? 'an earlier state' : 'bytes that were never written';
    this.#wrong(`${where} ${earlier} of ${name(known)} (${versions.length} versions)`);
    return 'wrong';
  }

  #wrong(what: string): void {
    this.violations.push(`${this.#what}: ${what}`);
  }
}

/**
 * Flips one bit and returns its location. Half of the time it picks uniformly by byte, and otherwise by file, to cover small files.
 */
function flipBit(directory: string, random: SeededRandom): string {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .map((path) => ({ path, bytes: statSync(path).size }))
    .filter(({ bytes }) => bytes > 0)
    .sort((a, b) => (a.path < b.path ? -1 : 1));
  let at = random.below(files.reduce((sum, { bytes }) => sum + bytes, 0));
  const byBytes = files.find(({ bytes }) => {
    if (at < bytes) return true;
    at -= bytes;
    return false;
  });
  const anyFile = random.pick(files);
  const { path, bytes } = random.percent(50) ? (byBytes ?? anyFile) : anyFile;
  const byte = random.below(bytes);
  const bit = random.below(8);
  const file = openSync(path, 'r+');
  try {
    const buffer = Buffer.alloc(1);
    readSync(file, buffer, 0, 1, byte);
    buffer.writeUInt8(buffer.readUInt8(0) ^ (1 << bit), 0);
    writeSync(file, buffer, 0, 1, byte);
  } finally {
    closeSync(file);
  }
  return `${path.slice(directory.length + 1)}:${byte}.${bit}`;
}

/** Returns `ready`, or the reason that the node didn't start. */
async function startOf(node: RealNode): Promise<string> {
  return await node.ready().then(
    () => 'ready',
    async (error: Error) => (node.isRunning ? error.message : `exit ${await node.exited}`),
  );
}

async function get(
  node: RealNode,
  key: Uint8Array,
  level: ConsistencyLevel,
): Promise<{ readonly versions: readonly Version[] }> {
  return node.keyValue.get(
    { key: { key }, options: { strength: { $case: 'consistency', value: level } } },
    { signal: AbortSignal.timeout(60_000) },
  );
}

async function inspect(node: RealNode, key: Uint8Array): Promise<readonly ReplicaView[]> {
  const { replicas } = await node.diagnostics.inspectKey({ key: { key }, includeData: true });
  return replicas;
}

function equal(replicas: readonly ReplicaView[]): boolean {
  return new Set(replicas.map((replica) => JSON.stringify(contentOf(replica)))).size === 1;
}

function contentOf({ contextText, storedBytes, versions }: ReplicaView): unknown {
  return { contextText, storedBytes, versions };
}

function summary({ nodeId, contextText, storedBytes, damaged: corrupt, error }: ReplicaView): unknown {
  return { nodeId, contextText, storedBytes, damaged: corrupt, error: error?.message };
}

function name({ key }: Known): string {
  return key.toString().slice(0, 12);
}

function lastLines({ log }: RealNode): string {
  return log.slice(-1_500);
}

async function forAll<Item>(items: readonly Item[], each: (item: Item) => Promise<void>): Promise<void> {
  for (let from = 0; from < items.length; from += callsAtOnce) {
    await Promise.all(items.slice(from, from + callsAtOnce).map(each));
  }
}
