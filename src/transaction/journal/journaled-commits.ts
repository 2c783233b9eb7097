/**
 * Commits a transaction in one round if one node leads all of its keys on one replica set. It handles only first attempts, and leaves
 * everything unusual to two-phase commit. See docs/internals/journal.md.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { MalformedError } from '../../core/binary.ts';
import { mapKeyOf } from '../../core/bytes.ts';
import { isLate } from '../../core/causality/start-window.ts';
import type { AskedKey } from '../../core/cluster-map/voting-stores.ts';
import { OperationError } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { retryWindowMs, type ShownHistory } from '../../core/linearizable/request-history.ts';
import { slotOf } from '../../core/linearizable/status-key.ts';
import { RecentMap } from '../../core/recent-map.ts';
import { Deadlines } from '../../env/deadlines.ts';
import { type JournalCommit, JournalCommitResult, KeyStep } from '../../gen/kindred/peer/v1/transaction.ts';
import type { LinearizableParts } from '../../linearizable/build-linearizable.ts';
import { latestState } from '../../linearizable/core/key-agreement.ts';
import { prepareReceipt } from '../../linearizable/core/key-receipt.ts';
import type { ReceiptMark } from '../../linearizable/core/key-request.ts';
import { Leadership, NotLeadingError, valueBytesOf } from '../../linearizable/core/leadership.ts';
import type { Lane } from '../../linearizable/lanes.ts';
import type { ClusterState, Membership } from '../../membership/build-membership.ts';
import { endAfter } from '../../observe/tracing/span.ts';
import type { ReplicaParts } from '../../replica/build-replica.ts';
import { EngineError } from '../../storage/engine.ts';
import { journaledBytesMax } from '../core/staged-entry.ts';
import type { KeyPlan, KeySteps, StepScope } from '../key-steps.ts';
import type { Transaction } from '../transaction.ts';
import { EntryQueue, type EntryQueueDependencies, type JournalResult, type Waiting } from './entry-queue.ts';
import type { UsedKey } from './entry-writer.ts';
import type { Proposed } from './own-receipt.ts';

export interface JournaledCommitsDependencies
  extends EntryQueueDependencies,
    Pick<NodeContext & Membership, 'config' | 'metrics' | 'disks'>,
    Pick<ClusterState, 'clock'>,
    Pick<ReplicaParts, 'prefetcher'>,
    Pick<LinearizableParts, 'leaders' | 'owners' | 'keyCoordinator'> {
  readonly steps: Pick<KeySteps, 'status'>;
}

type Led = Pick<Transaction, 'bucket' | 'keys' | 'deadlineMs' | 'gate'>;
type OnProposed = (proposed: Proposed) => void;

/** The values of `JournalCommitResult.kind`, which must not change. */
const wireKinds = ['unknown', 'decided', 'declined', 'contended', 'overloaded'] as const;
/** The share of its time that a transaction may spend waiting for an entry. */
const waitingShare = 0.75;
const countsBytesMax = 4 * 1024 * 1024;
/** The approximate memory of a transaction's counts, in addition to their text. */
const countsEntryBytes = 128;
const noHistories: readonly ShownHistory[] = [];

export class JournaledCommits {
  readonly #deps: JournaledCommitsDependencies;
  readonly #queues = new WeakMap<Lane, EntryQueue>();
  readonly #deadlines: Deadlines<Waiting>;
  /** The buckets that are known to have a status record. */
  readonly #announced = new WeakSet<Bucket>();
  /** The new counts of the transactions that this node has committed. A receipt in a key has no room for them. */
  readonly #counts = new RecentMap<string>(countsBytesMax);

  constructor(dependencies: JournaledCommitsDependencies) {
    this.#deps = dependencies;
    this.#deadlines = new Deadlines(dependencies.env, ({ decided, resolve }) =>
      resolve(decided === undefined ? 'declined' : 'unknown'),
    );
  }

  /** Returns `undefined` if the transaction can't use the journal. Rejects with OperationError only if nothing was proposed. */
  commit(
    transaction: Transaction,
    onProposed: OnProposed,
  ): Promise<Exclude<JournalResult, 'overloaded'>> | undefined {
    const { owners, leaders } = this.#deps;
    const { mark } = transaction;
    if (mark === undefined || mark.isRetry || hasLargeKey(transaction)) return undefined;
    // A receipt could be collected with its key's tombstone while a retry still needs it.
    if (this.#deps.config.tombstones.graceMs < retryWindowMs) return undefined;
    if (!owners.areNamed) return undefined;
    const keys = this.#placesOf(transaction);
    const groups = owners.groupsOf(keys[0] as AskedKey);
    if (!storesEntries(groups)) return undefined;
    const lane = leaders.lanes.of(groups);
    if (keys.some((key) => leaders.lanes.of(owners.groupsOf(key)) !== lane)) return undefined;
    return endAfter(
      transaction.span?.child('commit in journal'),
      this.#send(transaction, keys, mark, onProposed),
    );
  }

  async #send(
    transaction: Transaction,
    keys: readonly AskedKey[],
    mark: ReceiptMark,
    onProposed: OnProposed,
  ): Promise<Exclude<JournalResult, 'overloaded'>> {
    const { steps, keyCoordinator, metrics } = this.#deps;
    const { bucket, deadlineMs, charge } = transaction;
    if (!this.#announced.has(bucket)) {
      // Backups take a bucket without status records for one that has never had a transaction.
      const attempt = { id: 0, slot: slotOf(mark.id), base: 0, startedAt: 0, restarts: 0 };
      await steps.status(transaction, attempt.slot, attempt, { $case: 'fence', value: true });
      this.#announced.add(bucket);
    }
    const led = await keyCoordinator.askOnce(keys[0] as AskedKey, deadlineMs, {
      serve: (replaces) => this.#lead(transaction, keys, mark, replaces, onProposed),
      encode: () => encodeCommit(transaction),
      decode: (bytes) => decodeResult(bytes, onProposed),
    });
    if (led === 'overloaded') {
      const problem = 'too many transactions are waiting for the same keys';
      throw new OperationError({ kind: 'overloaded', retryAfterMs: 100, problem });
    }
    if (typeof led === 'object') {
      metrics.linearizable.journaled.with().add();
      charge?.(keys.reduce((sum, { recordKey }) => sum + recordKey.length, led.valueBytes));
    }
    return led === 'not-sent' ? 'declined' : led;
  }

  /** Executes a peer's request, and returns the encoded result. Rejects with NotLeadingError or MalformedError. */
  async serve(
    { bucket, deadlineMs }: StepScope,
    commit: JournalCommit,
    replaces: number,
    planOf: (bytes: Uint8Array) => KeyPlan,
  ): Promise<Uint8Array> {
    if (commit.mark === undefined || commit.keys.length === 0)
      throw new MalformedError('a journaled commit needs a request ID and a key');
    const keys = commit.keys.map(({ recordKey, plan, checks }) => ({
      recordKey,
      plan: planOf(plan),
      checks,
      isWritten: true,
    }));
    const gate = {
      obstacle: () => (isLate(this.#deps.clock, commit) ? ({ kind: 'late' } as const) : undefined),
    };
    const transaction = { bucket, keys, deadlineMs, gate };
    let proposed: Proposed = { stamps: [] };
    const result = await this.#lead(
      transaction,
      this.#placesOf(transaction),
      commit.mark,
      replaces,
      (entry) => {
        proposed = entry;
      },
    );
    return encodeResult(result, proposed);
  }

  /** Returns the counts of a recent transaction, for its retry. */
  countsOf(mark: ReceiptMark): string | undefined {
    return this.#counts.get(nameOfRequest(mark));
  }

  #placesOf({ bucket, keys }: Led): readonly AskedKey[] {
    const ownerClass = stableClassOf(bucket);
    return keys.map(({ recordKey }) => this.#deps.keyCoordinator.keyOf(recordKey, ownerClass));
  }

  /** Rejects with NotLeadingError. */
  async #lead(
    transaction: Led,
    keys: readonly AskedKey[],
    mark: ReceiptMark,
    replaces: number,
    onProposed: OnProposed,
  ): Promise<JournalResult> {
    const { leaders, writer, prefetcher, disks, layout } = this.#deps;
    const { deadlineMs } = transaction;
    const prefetch = prefetcher.waitForAll(
      keys.map(({ recordKey }) => recordKey),
      deadlineMs,
    );
    if (disks.isAnyLow || (prefetch !== undefined && (await prefetch) === 'expired')) return 'declined';
    const first = leaders.of(keys[0] as AskedKey);
    const firstLead = first.readyNow ?? (await first.ready(replaces));
    if (!(firstLead instanceof Leadership)) throw new NotLeadingError(firstLead);
    if (keys.some((key) => leaders.of(key).readyNow === undefined))
      await Promise.all(keys.map((key) => leaders.of(key).ready(0)));
    if (layout.bucketOf((keys[0] as AskedKey).recordKey)?.conflictPolicy !== 'linearizable')
      return 'declined';
    const lane = leaders.lanes.of(firstLead.groups);
    const used: UsedKey[] = [];
    try {
      for (const key of keys) {
        const lead = leaders.of(key).readyNow;
        if (lead === undefined || !storesEntries(lead.groups) || leaders.lanes.of(lead.groups) !== lane)
          return 'declined';
        const each = writer.use(key, lead);
        used.push(each);
        // Nothing limits the memory of these records, so stop at the first one that an entry can't hold.
        if (valueBytesOf(each.led) > journaledBytesMax) return 'declined';
      }
      if (used.some(isUnread)) {
        const reads = used
          .filter(isUnread)
          .map(({ partition, lead, key }) => partition.execute(lead, key, latestState, deadlineMs));
        if ((await Promise.all(reads)).includes(undefined)) return 'declined';
      }
      const result = await this.#enqueue(lane, transaction, used, mark, noHistories, onProposed);
      if (result !== 'unprepared') return result;
      const { partition, lead, key, led } = used[0] as UsedKey;
      const others = await partition.execute(
        lead,
        key,
        () => prepareReceipt(lead, led, mark, leaders.historyOf(key)),
        deadlineMs,
      );
      const again = others && (await this.#enqueue(lane, transaction, used, mark, others, onProposed));
      return again === undefined || again === 'unprepared' ? 'declined' : again;
    } catch (error) {
      // Nothing was proposed, and two-phase commit reports the disk's failure.
      if (error instanceof EngineError) return 'declined';
      throw error;
    } finally {
      for (const { lead, name } of used) lead.release(name);
    }
  }

  #enqueue(
    lane: Lane,
    { bucket, keys, deadlineMs, gate }: Led,
    used: readonly UsedKey[],
    mark: ReceiptMark,
    others: readonly ShownHistory[],
    onProposed: OnProposed,
  ): Promise<JournalResult | 'unprepared'> {
    const { env, leaders } = this.#deps;
    const nowMs = env.clock.monotonicMs();
    if (!this.#queues.has(lane)) this.#queues.set(lane, new EntryQueue(this.#deps, lane));
    return new Promise((resolve, reject) => {
      const waiting: Waiting = {
        bucket: bucket.name,
        keys,
        used,
        mark,
        history: leaders.historyOf((used[0] as UsedKey).key),
        others,
        gate,
        startsByMs: nowMs + (deadlineMs - nowMs) * waitingShare,
        yieldsAtMs: undefined,
        decided: undefined,
        resolve: (result) => {
          this.#deadlines.delete(waiting);
          if (result === 'unknown' && waiting.decided !== undefined) onProposed(waiting.decided);
          if (typeof result === 'object' && result.counts !== undefined)
            this.#counts.set(nameOfRequest(mark), result.counts, countsEntryBytes + result.counts.length);
          resolve(result);
        },
        reject,
      };
      this.#deadlines.add(waiting, deadlineMs);
      this.#queues.get(lane)?.add(waiting);
    });
  }
}

/** No new entry starts while the acceptors are changing. See `entryGroups` for the size. */
function storesEntries(groups: Leadership['groups']): boolean {
  return groups.length === 1 && (groups[0]?.length ?? 0) % 2 === 1;
}

/** Only the number of keys bounds an entry, so every key's share of the request must be small. */
function hasLargeKey({ keys, requestBytes }: Transaction): boolean {
  return (
    requestBytes > journaledBytesMax && keys.some(({ plan }) => plan.encode().length > journaledBytesMax)
  );
}

function isUnread({ led }: UsedKey): boolean {
  return led.latest === undefined;
}

function nameOfRequest({ id, body }: ReceiptMark): string {
  return `${mapKeyOf(id)}${body}`;
}

function encodeCommit({ keys, mark, startByMicros }: Transaction): Uint8Array {
  const planned = keys.map(({ recordKey, plan, checks }) => ({
    recordKey,
    plan: plan.encode(),
    checks: [...checks],
  }));
  const step = { $case: 'journal', value: { keys: planned, mark, startByMicros } } as const;
  return KeyStep.encode({
    attempt: undefined,
    step,
    wantsValue: false,
    holdsKey: false,
    asksIfBlocked: false,
  }).finish();
}

function encodeResult(result: JournalResult, proposed: Proposed): Uint8Array {
  const { kind, outcome, stamps, valueBytes, counts } =
    typeof result === 'object'
      ? result
      : { kind: result, outcome: 0, stamps: proposed.stamps, counts: proposed.counts, valueBytes: 0 };
  return JournalCommitResult.encode({
    kind: wireKinds.indexOf(kind),
    outcome,
    stamps: [...stamps],
    valueBytes,
    counts,
  }).finish();
}

function decodeResult(bytes: Uint8Array, onProposed: OnProposed): JournalResult {
  const result = JournalCommitResult.decode(bytes);
  const kind = wireKinds[result.kind] ?? 'unknown';
  if (kind === 'unknown' && result.stamps.length > 0) onProposed(result);
  return kind === 'decided' ? { ...result, kind } : kind;
}
