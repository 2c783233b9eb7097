/** Tracks what clients were promised, and checks the guarantees in `docs/concepts/regions.md`. It uses no production code. */

import type { ClusterMap, Counts, Node, Trace } from './state.ts';

export type Level = 'local-one' | 'local-quorum' | 'quorum' | 'each-quorum';

export interface Request {
  readonly level: Level;
  readonly region: string;
  readonly startedAt: number;
  endedAt: number | undefined;
  /** The write, or the writes that the read returned. */
  bits: number;
  /**
   * `quorum` means that a majority stores `bits`, so overlapping reads must see them. `durable` means only that some replica or
   * hint does. The loss of a disk can weaken the promise.
   */
  promise: 'quorum' | 'durable' | 'none';
}

export const regions: readonly string[] = ['eu', 'us', 'ap'];

const quorumReads: readonly Pick<Request, 'level' | 'region'>[] = [
  { level: 'quorum', region: 'eu' },
  { level: 'each-quorum', region: 'eu' },
  ...regions.map((region) => ({ level: 'local-quorum', region }) as const),
];

/** The parts of a run that the checks use. */
interface World {
  readonly now: number;
  readonly nodes: readonly Node[];
  readonly newestMap: ClusterMap;
  readonly counts: Counts;
  readonly trace: Trace | undefined;
}

export class Guarantees {
  violation: string | undefined;
  readonly requests: Request[] = [];
  /** The writes that were covered by a collected tombstone. */
  collected = 0;
  /** The writes that have no copy left because a disk was lost. */
  #destroyed = 0;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  start(level: Level, { region }: Node, promise: Request['promise']): Request {
    const request = { level, region, startedAt: this.#world.now, endedAt: undefined, bits: 0, promise };
    this.requests.push(request);
    return request;
  }

  end(request: Request, kind: 'read' | 'write', bits: number): void {
    if (request.endedAt !== undefined) return;
    const { now, trace, counts } = this.#world;
    request.endedAt = now;
    request.bits = bits;
    counts.requests++;
    const name = `${request.level} ${kind} in ${request.region}`;
    trace?.(`the ${name} from ${request.startedAt} returns ${writesOf(bits)}`);
    if (kind === 'write') return;
    const needed = this.#promised(
      request.startedAt,
      (earlier) => isStrict(earlier) && overlap(earlier, request),
    );
    this.#require('a read missed a write', `the ${name}`, needed, bits);
  }

  /** Checks every quorum read that could start now, assuming that the replicas that lack a write respond first. */
  possibleReads(isReadable: (node: Node) => boolean): void {
    const { phase, present, other } = this.#world.newestMap;
    const sets = phase === 'joint' ? [present, other] : [present];
    for (const read of quorumReads) {
      const needed = this.#promised(
        this.#world.now,
        (earlier) => isStrict(earlier) && overlap(earlier, read),
      );
      let missed = needed;
      for (const group of sets.flatMap((replicas) => majoritiesOf(read, replicas))) {
        const lacking = group
          .filter((node) => !node.isLost && isReadable(node))
          .map(({ store }) => ~store.record.seen);
        missed = bitsInMajority(missed, lacking, group.length);
      }
      this.#require('a read could miss a write', `a ${read.level} read in ${read.region}`, needed, ~missed);
    }
  }

  /** `revived` has the values that the node has just gained. */
  stored(node: Node, revived: number): void {
    if ((revived & this.collected) !== 0) this.#fail('a deleted value came back', `on ${node.id}`);
    this.residency(node);
  }

  /** A node that isn't a replica never syncs, so its record would also outlive a collected tombstone. */
  residency({ id, region, store }: Node): void {
    const { phase, present, owners } = this.#world.newestMap;
    if (phase !== 'stable') return;
    if (store.record.seen !== 0 && !owners.replicas.includes(id))
      this.#fail('a record is outside its replicas', id);
    if (store.hints.length > 0 && !present.some((replica) => replica.region === region))
      this.#fail('a hint is outside its regions', id);
  }

  /** Checks that every acknowledged write is on a replica or in a hint that can't be dropped. */
  durability(): void {
    this.#require(
      'an acknowledged write was lost',
      'the cluster',
      this.acknowledged(false),
      this.#copies(true),
    );
  }

  /** Returns the writes that have been acknowledged so far. */
  acknowledged(isQuorumOnly: boolean): number {
    return this.#promised(this.#world.now, (request) => !isQuorumOnly || isStrict(request));
  }

  barrier(node: Node, needed: number, held: number): void {
    this.#require('the barrier missed a write', node.id, needed, held);
  }

  /** `since` has the proven time for each source region. */
  lag(node: Node, since: ReadonlyMap<string, number>): void {
    const { seen } = node.store.record;
    for (const [region, time] of since) {
      const replicas = node.map.present.filter((replica) => replica.region === region);
      let needed = 0;
      for (let at = 0; at < 31; at++) {
        const holders = replicas.filter(({ store }) => (store.heldSince[at] ?? time) < time);
        if (isMajority(holders.length, replicas.length)) needed |= 1 << at;
      }
      this.#require('the lag is not a bound', `${node.id} (${region} at ${time})`, needed, seen);
    }
    if (node.map !== this.#world.newestMap) return;
    const oldest = Math.min(...since.values());
    this.#require(
      'the lag is not a bound',
      `${node.id} (at ${oldest})`,
      this.#promised(oldest, isStrict),
      seen,
    );
  }

  /**
   * Call this after data has been destroyed. Requests for which `survives` returns true keep their promise. The others keep only
   * the durability of writes that still have a copy.
   */
  weaken(survives: (request: Request) => boolean): void {
    let kept = this.#copies(false);
    for (const request of this.requests) {
      if (isStrict(request) && survives(request)) kept |= request.bits;
      else request.promise = request.endedAt === undefined || request.promise === 'none' ? 'none' : 'durable';
    }
    for (const { bits } of this.requests) this.#destroyed |= bits & ~kept;
    // A destroyed write can still arrive in a message, and a later read may then promise it again.
    for (const request of this.requests) if (!isStrict(request)) request.bits &= kept;
  }

  /** The writes that a barrier in progress no longer has to deliver. */
  get destroyed(): number {
    return this.#destroyed;
  }

  #copies(includesSent: boolean): number {
    const { nodes, newestMap } = this.#world;
    let bits = 0;
    for (const { store } of newestMap.present) bits |= store.record.seen;
    for (const { kind, isSent, record } of nodes.flatMap(({ store }) => store.hints))
      if (kind === 'only-copy' && (includesSent || !isSent)) bits |= record.seen;
    return bits;
  }

  #promised(before: number, counts: (request: Request) => boolean): number {
    let bits = 0;
    for (const request of this.requests)
      if ((request.endedAt ?? before) < before && request.promise !== 'none' && counts(request))
        bits |= request.bits;
    return bits;
  }

  #require(violation: string, who: string, needed: number, held: number): void {
    const missing = needed & ~held & ~this.collected;
    if (missing !== 0) this.#fail(violation, `${who} lacks ${writesOf(missing)}`);
  }

  #fail(violation: string, detail: string): void {
    if (this.violation === undefined) this.#world.trace?.(`${violation}: ${detail}`);
    this.violation ??= violation;
  }
}

/** Whether a request's promise must survive the loss of a region, given the key's replicas at that time. */
export function survivesLoss({ level, region }: Request, lost: string, replicas: readonly Node[]): boolean {
  const copiesIn = (name: string): number => replicas.filter((replica) => replica.region === name).length;
  if (level === 'each-quorum') return copiesIn(lost) < replicas.length;
  if (level === 'local-quorum' && copiesIn(region) > 0) return region !== lost;
  return !isMajority(copiesIn(lost), replicas.length);
}

/** Lists the writes in a bitmask. */
export function writesOf(bits: number): string {
  return `{${Array.from({ length: 31 }, (_, at) => at).filter((at) => bits & (1 << at))}}`;
}

/** Returns the sets of replicas of which a read needs a majority. */
function majoritiesOf(
  { level, region }: Pick<Request, 'level' | 'region'>,
  replicas: readonly Node[],
): (readonly Node[])[] {
  if (level === 'each-quorum') return [...Map.groupBy(replicas, (node) => node.region).values()];
  const local = replicas.filter((node) => node.region === region);
  return [level === 'quorum' || local.length === 0 ? replicas : local];
}

/** Returns those of `bits` that are set in enough masks to form a majority of `size`. */
function bitsInMajority(bits: number, masks: readonly number[], size: number): number {
  let found = 0;
  for (let left = bits; left !== 0; left &= left - 1) {
    const bit = left & -left;
    if (isMajority(masks.filter((mask) => (mask & bit) !== 0).length, size)) found |= bit;
  }
  return found;
}

function isStrict({ promise }: Request): boolean {
  return promise === 'quorum';
}

function isMajority(count: number, of: number): boolean {
  return 2 * count > of;
}

/** Guarantees 1 to 3. */
function overlap(one: Request, other: Pick<Request, 'level' | 'region'>): boolean {
  if (one.level === 'each-quorum' || other.level === 'each-quorum') return true;
  return one.level === other.level && (one.level === 'quorum' || one.region === other.region);
}
