/** Chooses the nodes that an ordered scan reads, and keeps a page of rows ready from each of them. */

import type { NodeId, PartitionId } from '../core/identity.ts';
import { type RecordRange, rangeAfter } from '../core/layout/key-range.ts';
import { sleep } from '../env/async.ts';
import type { ReadAmount } from './caller-queues.ts';
import { addPartitions, type PartitionBits, RowQueue } from './core/key-rows.ts';
import type { KeysClient, KeysResponse } from './key-page-calls.ts';
import type { KeysRequest } from './key-pages.ts';
import { pageReadMax, pageRecordsMax } from './partition-pages.ts';
import type { PageMeter } from './partition-scan.ts';
import type { ScannedOwners } from './replica-choice.ts';
import {
  attemptsMax,
  newerMap,
  pauseMs,
  ReplicaChoice,
  type ReplicaChoiceDependencies,
  ReplicaFailures,
} from './replica-choice.ts';
import type { ReplicaSets } from './replica-sets.ts';

export interface KeyFeedsDependencies extends ReplicaChoiceDependencies {
  readonly keysOf: (node: NodeId) => KeysClient;
}

export interface FedScan extends Pick<KeysRequest, 'withDeleted' | 'folders'> {
  /** Both throw OperationError if the bucket no longer exists. */
  readonly replicaSets: () => ReplicaSets;
  readonly ownersOf: (partition: PartitionId) => ScannedOwners;
  readonly records: boolean;
  readonly limit?: number | undefined;
  readonly meter?: PageMeter | undefined;
}

interface Feed {
  readonly node: NodeId;
  readonly partitions: PartitionBits;
  readonly nearest: PartitionBits;
  /** Undefined before the first page. */
  queue: RowQueue | undefined;
  /** The number of rows to ask for, or 0 before the first page. */
  rowsMax: number;
  ahead: Promise<Fetched> | undefined;
}

interface Fetched {
  readonly range: RecordRange;
  readonly response: KeysResponse;
}

interface ChosenSet {
  readonly partition: PartitionId;
  readonly owners: ScannedOwners;
  readonly choice: ReplicaChoice;
  readonly nodes: readonly NodeId[];
}

interface Plan {
  readonly replicaSets: ReplicaSets;
  readonly chosen: readonly ChosenSet[];
  readonly feeds: readonly Feed[];
}

/** The factor by which a node's pages grow. The first one is no larger than the scan's limit. */
const pageGrowth = 8;

export class KeyFeeds {
  readonly #deps: KeyFeedsDependencies;
  readonly #scan: FedScan;
  readonly #failures = new ReplicaFailures();
  /** What is known about the replicas of each set, by its map version and first partition. */
  readonly #choices = new Map<string, ReplicaChoice>();
  #content: KeysRequest['content'];
  #plan: Plan | undefined;

  constructor(dependencies: KeyFeedsDependencies, scan: FedScan) {
    this.#deps = dependencies;
    this.#scan = scan;
    this.#content = scan.records ? 'records' : 'keys';
  }

  /** The number of nodes that the current queues have for a partition. */
  replicasOf(partition: PartitionId): number | undefined {
    return this.#plan?.chosen[this.#plan.replicaSets.setOf(partition) ?? -1]?.nodes.length;
  }

  get isLinearizable(): boolean {
    return this.#plan?.chosen[0]?.owners.areVoters === true;
  }

  /** Discards the queues, and has the nodes compare their records from now on. Returns false if they already do. */
  compareRecords(): boolean {
    if (this.#content !== 'keys') return false;
    this.#content = 'digests';
    this.#plan = undefined;
    return true;
  }

  /** Refills the empty queues, and returns all of them. `rest` is what remains of the scan's range. Rejects with OperationError. */
  async fill(rest: RecordRange): Promise<readonly RowQueue[]> {
    for (let attempt = 1; ; attempt++) {
      const replicaSets = this.#scan.replicaSets();
      if (this.#plan?.replicaSets.mapVersion !== replicaSets.mapVersion)
        this.#plan = this.#choose(replicaSets);
      const plan = this.#plan;
      const empty = plan.feeds.filter(
        ({ queue }) => queue === undefined || (queue.head === undefined && queue.through !== undefined),
      );
      const outcomes = await Promise.all(empty.map((feed) => this.#refill(plan, feed, rest)));
      const isMet = ({ choice, owners, nodes }: ChosenSet): boolean => choice.isMetBy(owners, nodes);
      const hasFailed = ({ nodes }: ChosenSet): boolean => nodes.some((node) => this.#failures.has(node));
      if (outcomes.every((outcome) => outcome === 'filled') && plan.chosen.every(isMet))
        return plan.feeds.map(({ queue }) => queue as RowQueue);
      this.#plan = undefined;
      const failed = (plan.chosen.find((set) => !isMet(set)) ?? plan.chosen.find(hasFailed)) as ChosenSet;
      if (attempt === attemptsMax) throw failed.choice.failure(failed.owners);
      if (outcomes.includes('other-map')) await newerMap(this.#deps, replicaSets.mapVersion);
      // A new replica is tried immediately. One that has failed gets time to recover.
      else if (this.#choose(this.#scan.replicaSets()).chosen.some(hasFailed))
        await sleep(this.#deps.env.timers, pauseMs * attempt);
    }
  }

  /** Throws OperationError if too few replicas are up. */
  #choose(replicaSets: ReplicaSets): Plan {
    const feeds = new Map<NodeId, Feed>();
    const noPartitions = (): PartitionBits => new Uint8Array(Math.ceil(this.#deps.layout.partitions / 8));
    const chosen = replicaSets.sets.map((partitions): ChosenSet => {
      const partition = partitions[0] as PartitionId;
      const owners = this.#scan.ownersOf(partition);
      const name = `${replicaSets.mapVersion} ${partition}`;
      const choice = this.#choices.get(name) ?? new ReplicaChoice(this.#deps, this.#failures);
      this.#choices.set(name, choice);
      const nodes = choice.choose(owners);
      for (const node of nodes) {
        const feed = feeds.get(node) ?? {
          node,
          partitions: noPartitions(),
          nearest: noPartitions(),
          queue: undefined,
          rowsMax: 0,
          ahead: undefined,
        };
        feeds.set(node, feed);
        addPartitions(feed.partitions, partitions);
        if (node === nodes[0]) addPartitions(feed.nearest, partitions);
      }
      return { partition, owners, choice, nodes };
    });
    return { replicaSets, chosen, feeds: [...feeds.values()] };
  }

  async #refill(plan: Plan, feed: Feed, rest: RecordRange): Promise<'filled' | 'failed' | 'other-map'> {
    const { node } = feed;
    const { range, response } = await (feed.ahead ?? this.#fetch(plan, feed, rest));
    feed.ahead = undefined;
    if (response.kind === 'failed') {
      this.#failures.add(node, response.reason);
      return response.reason === 'wrong-layout' ? 'other-map' : 'failed';
    }
    const { rows, through, cost, states } = response.page;
    this.#scan.meter?.pageRead(cost);
    feed.queue = new RowQueue(rows, range, through);
    for (const { partition, owners, choice, nodes } of plan.chosen)
      if (nodes.includes(node)) choice.noteState(owners, node, states.get(partition));
    if (through !== undefined && this.#readsAhead(feed)) {
      feed.ahead = this.#fetch(plan, feed, rest);
      // The next refill handles the error, unless the scan ends first.
      feed.ahead.catch(() => undefined);
    }
    return 'filled';
  }

  /** The next page of a listing with folders depends on this one. With a quota, a page must wait until the last one is paid for. */
  #readsAhead({ rowsMax }: Feed): boolean {
    const { folders, limit = Number.POSITIVE_INFINITY } = this.#scan;
    return folders === undefined && limit > rowsMax && !this.#hasQuota;
  }

  get #hasQuota(): boolean {
    const { records, bytes } = this.#scan.meter?.readMax ?? pageReadMax;
    return records < pageReadMax.records || bytes < pageReadMax.bytes;
  }

  async #fetch(plan: Plan, feed: Feed, rest: RecordRange): Promise<Fetched> {
    const { withDeleted, folders, meter, limit = pageRecordsMax } = this.#scan;
    const { node, partitions, nearest } = feed;
    const through = feed.queue?.through;
    const range = through === undefined ? rest : rangeAfter(rest, through);
    const isFirst = feed.rowsMax === 0;
    feed.rowsMax = isFirst
      ? Math.min(limit, pageRecordsMax)
      : Math.min(feed.rowsMax * pageGrowth, pageReadMax.records);
    const request = {
      ownerClass: (plan.chosen[0] as ChosenSet).owners.ownerClass,
      range,
      partitions,
      nearest,
      content: this.#content,
      withDeleted,
      folders,
      rowsMax: feed.rowsMax,
      readMax: this.#readMax(plan),
      caller: meter?.caller,
      isFirst,
    };
    return { range, response: await this.#deps.keysOf(node)(request, plan.replicaSets.mapVersion) };
  }

  /** The nodes share one step of a quota. Each key is on about two of them, and is paid for once. */
  #readMax({ feeds }: Plan): ReadAmount {
    const { records, bytes } = this.#scan.meter?.readMax ?? pageReadMax;
    const shares = this.#hasQuota ? Math.ceil(feeds.length / 2) : 1;
    return { records: Math.ceil(records / shares), bytes: Math.ceil(bytes / shares) };
  }
}
