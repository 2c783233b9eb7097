/**
 * Fills the gaps in a new or rebuilt acceptor's request history from the other acceptors. Without this copy,
 * no history would cover a key's earlier writes once all its replicas have moved.
 *
 * The copy runs after the acceptor has started to receive writes, because a busy key would otherwise get a new gap. An interrupted
 * copy is safe, because a gap shrinks only after its request IDs are stored. Expired gaps are skipped, which bounds the work.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { AskedKey, KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { NodeId } from '../core/identity.ts';
import { keyRanges } from '../core/layout/bucket-ranges.ts';
import { copySources } from '../core/layout/copy-sources.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { HistoryGap } from '../core/linearizable/request-history.ts';
import { forEachConcurrently } from '../env/async.ts';
import type { ReadHistory } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import { copyBound } from './core/history-copy.ts';

export interface HistoryCopyDependencies extends Pick<NodeContext, 'layout' | 'store'> {
  readonly acceptor: { own(key: AskedKey, unread: boolean): LinearizableRecord | undefined };
  readonly peers: Peers;
}

/** A key's record and history gaps, as they were when the copy of its history started. */
interface WantedHistory {
  readonly key: AskedKey;
  readonly record: LinearizableRecord;
  readonly gaps: readonly HistoryGap[];
  readonly bound: number;
}

/** `in-doubt` means that the source can't tell whether some of the requests were committed. */
type SourceResult = 'copied' | 'in-doubt' | 'failed';

const concurrentPartitions = 8;
const concurrentKeys = 8;
const keysPerBlock = 256;
const timeoutMs = 10_000;

/** One attempt to copy the histories under the current map. */
export class HistoryCopy {
  readonly #deps: HistoryCopyDependencies;
  readonly #signal: AbortSignal;
  readonly #mapVersion: number;
  #isComplete = true;

  constructor(dependencies: HistoryCopyDependencies, signal: AbortSignal) {
    this.#deps = dependencies;
    this.#signal = signal;
    this.#mapVersion = dependencies.layout.version;
  }

  /**
   * Copies the histories of the partitions that this node is gaining (`incoming`) or already replicates
   * (`owned`). Returns false if the copy is incomplete and should be retried.
   */
  async run(scope: 'incoming' | 'owned'): Promise<boolean> {
    const { layout } = this.#deps;
    const self = layout.self.id;
    const linearizable = [...layout.buckets.values()].filter(
      ({ conflictPolicy }) => conflictPolicy === 'linearizable',
    );
    for (const [ownerClass, buckets] of Map.groupBy(linearizable, stableClassOf)) {
      const names = new Set<string>(buckets.map(({ name }) => name));
      const partitions =
        scope === 'owned'
          ? layout.placementFor(ownerClass).ownedPartitions(self)
          : layout.heldPartitions(ownerClass, self).filter((each) => layout.isComing(ownerClass, each, self));
      await forEachConcurrently(partitions, concurrentPartitions, (partition) =>
        this.#copyPartition({ ownerClass, partition }, names),
      );
      if (this.#isOver) return false;
    }
    return this.#isComplete;
  }

  get #isOver(): boolean {
    return this.#signal.aborted || this.#deps.layout.newest !== this.#mapVersion;
  }

  async #copyPartition(place: KeyPartition, buckets: ReadonlySet<string>): Promise<void> {
    if (this.#isOver) return;
    const { layout, store } = this.#deps;
    const skipped = [layout.self.id, ...(layout.map.change?.without ?? [])];
    const owners = layout
      .placementFor(place.ownerClass)
      .replicas(place.partition)
      .filter((node) => !skipped.includes(node));
    for (const range of keyRanges(layout.buckets.keys(), (name) => buckets.has(name), new Uint8Array(0))) {
      for await (const blocks of store.records.blocksWithin([place.partition], range, keysPerBlock)) {
        if (this.#isOver) return;
        const keys = blocks.flatMap(({ entries }) => entries.map(([recordKey]) => ({ ...place, recordKey })));
        await forEachConcurrently(keys, concurrentKeys, (key) => this.#copyKey(key, owners));
      }
    }
  }

  async #copyKey(key: AskedKey, owners: readonly NodeId[]): Promise<void> {
    const { peers } = this.#deps;
    const first = this.#wanted(key);
    if (first === undefined) return;
    const results: SourceResult[] = [];
    for (const source of copySources([owners], peers, key.partition)) {
      results.push(await this.#copyFrom(source, this.#wanted(key) ?? first));
      if (results.at(-1) !== 'in-doubt' && this.#wanted(key) === undefined) return;
    }
    if (this.#wanted(key) === undefined) return;
    if (results.length < owners.length || results.includes('failed')) this.#isComplete = false;
  }

  #wanted(key: AskedKey): WantedHistory | undefined {
    const { acceptor, store } = this.#deps;
    const record = this.#isOver ? undefined : acceptor.own(key, true);
    if (record === undefined || record.forgotten === 0) return undefined;
    const gaps = store.requests.gaps(key, record.stamp);
    const bound = copyBound(gaps, record);
    if (bound === 0) return undefined;
    // Copy the request list, which aliases a buffer of the store.
    return { key, record: { ...record, requests: new Uint8Array(record.requests) }, gaps, bound };
  }

  async #copyFrom(source: NodeId, { key, record, gaps, bound }: WantedHistory): Promise<SourceResult> {
    const { peers, store } = this.#deps;
    const { stamp, requests, forgotten } = record;
    const uncovered = new Map<string, HistoryGap>();
    let result: SourceResult = 'copied';
    for (let after: Uint8Array | undefined = new Uint8Array(0); after !== undefined; ) {
      const call: ReadHistory = { key: key.recordKey, stamp, requests, forgotten, after };
      const outcome = await request(peers.background(source), 'readHistory', call, { timeoutMs });
      if (this.#isOver) return 'failed';
      if (outcome.kind !== 'reply') return 'failed';
      const page = outcome.value;
      for (const gap of page.gaps) if (!gap.isExpired) uncovered.set(`${gap.after} ${gap.upTo}`, gap);
      const entries = page.entries.filter((entry) => entry.stamp <= bound);
      if (entries.some(({ keptAt }) => keptAt === undefined)) result = 'in-doubt';
      after = page.next && new Uint8Array(page.next);
      await store.requests.adopt(key, entries);
    }
    if (this.#isOver) return 'failed';
    const rest = { after: bound, upTo: Number.MAX_SAFE_INTEGER, isExpired: false };
    store.requests.narrow(key, gaps, [...uncovered.values(), rest]);
    return result;
  }
}
