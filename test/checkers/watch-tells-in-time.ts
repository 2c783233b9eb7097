/**
 * Checks the liveness of a watch whose client keeps reading, and resumes on another node when its stream fails. While the bucket has a
 * healthy majority (healthy-majority.ts):
 *
 * - A new watch, or a watch that has reported a gap, reports `synced` within `syncMs`.
 * - An acknowledged put or delete arrives within `changeMs`, either as a state that includes it or as a gap followed by `synced`. At
 *   least one node of the healthy majority must have stored the write.
 *
 * The time starts as soon as one set of nodes is a healthy majority and remains one for the whole bound. If all replicas are healthy,
 * the watch needs no failover, so the time starts up to `failoverMs` before the event.
 */

import { type ClusterHealth, firstHealthyPeriod, type HealthyPeriod } from './healthy-majority.ts';
import {
  type KeyHistory,
  type MemoryLoss,
  seenCovers,
  type Violation,
  type WriteAttempt,
} from './history.ts';
import type { ToldState } from './watch-tells-all.ts';

const name = 'watch-tells-in-time';

export interface WatchBounds {
  readonly syncMs: number;
  readonly changeMs: number;
}

/** Peers notice a silent node within 4 s, and a node without a quorum ends its streams a few seconds later. */
const failoverMs = 10_000;
/** The time to sync the watched keys with a healthy peer and list them, on a network that loses and delays frames. */
const listingMs = 5_000;

/**
 * A write that skipped the followed replica may have no hint, or a hint on a node that is unreachable. It then arrives with the next
 * anti-entropy exchange, which is due within 1.25 intervals and can fail once.
 */
export function watchBounds(antiEntropyIntervalMs: number): WatchBounds {
  const syncMs = failoverMs + listingMs;
  return { syncMs, changeMs: syncMs + 1.5 * antiEntropyIntervalMs };
}

/** The number of deadlines that applied immediately, because the bucket already had a healthy majority. */
export interface WatchCounts {
  changes: number;
  syncs: number;
  /** The deadlines that started while a replica had an outage. */
  degradedChanges: number;
  degradedSyncs: number;
}

export function noWatchCounts(): WatchCounts {
  return { changes: 0, syncs: 0, degradedChanges: 0, degradedSyncs: 0 };
}

export type WatchedHistory = Pick<KeyHistory, 'key' | 'attempts' | 'currentReplicas' | 'formerReplicas'>;

export interface WatchedRun extends ClusterHealth {
  /** The watched keys. */
  readonly keys: readonly WatchedHistory[];
  readonly memoryLosses: readonly MemoryLoss[];
  readonly bounds: WatchBounds;
  /** When the client stopped watching. */
  readonly endedMs: number;
}

/** Something that the watch has to deliver. */
interface Obligation {
  readonly sinceMs: number;
  /** Infinity if it was never delivered. */
  readonly metMs: number;
  /** Absent for `synced`. */
  readonly change?: { readonly write: WriteAttempt; readonly history: WatchedHistory };
}

/** Records when one watcher received its events. */
export class WatchTimes {
  readonly #watcher: string;
  readonly #bucket: string;
  readonly #syncs: { readonly sinceMs: number; metMs: number }[] = [];
  readonly #states = new Map<string, { readonly state: ToldState; readonly atMs: number }[]>();

  constructor(watcher: string, bucket: string) {
    this.#watcher = watcher;
    this.#bucket = bucket;
  }

  /** Records the start of the watch or a gap. A gap before `synced` doesn't extend the deadline. */
  awaitsSync(atMs: number): void {
    if (this.#syncs.at(-1)?.metMs !== Number.POSITIVE_INFINITY)
      this.#syncs.push({ sinceMs: atMs, metMs: Number.POSITIVE_INFINITY });
  }

  synced(atMs: number): void {
    const last = this.#syncs.at(-1);
    if (last !== undefined) last.metMs = Math.min(last.metMs, atMs);
  }

  told(key: string, state: ToldState, atMs: number): void {
    const states = this.#states.get(key) ?? [];
    this.#states.set(key, states);
    states.push({ state, atMs });
  }

  /** Returns true if the watch has delivered everything so far. */
  isUpToDate(keys: readonly WatchedHistory[]): boolean {
    return this.#obligations(keys).every(({ metMs }) => Number.isFinite(metMs));
  }

  /** Returns the first missed deadline of each kind, and adds the checked deadlines to `counts`. */
  check(run: WatchedRun, counts: WatchCounts): readonly Violation[] {
    const violations = new Map<string, Violation>();
    for (const obligation of this.#obligations(run.keys)) {
      const { sinceMs, metMs, change } = obligation;
      const period = periodFor(obligation, run);
      if (period === undefined) continue;
      const kind = change === undefined ? 'syncs' : 'changes';
      const isLate = Math.min(metMs, run.endedMs) > period.untilMs;
      if (isLate && !violations.has(kind)) violations.set(kind, this.#violation(obligation, period));
      if (period.fromMs > sinceMs || !(isLate || Number.isFinite(metMs))) continue;
      counts[kind]++;
      if (period.isDegraded) counts[change === undefined ? 'degradedSyncs' : 'degradedChanges']++;
    }
    return [...violations.values()];
  }

  #obligations(keys: readonly WatchedHistory[]): readonly Obligation[] {
    const obligations: Obligation[] = [...this.#syncs];
    const startedMs = this.#syncs[0]?.sinceMs ?? Number.POSITIVE_INFINITY;
    for (const history of keys)
      for (const write of history.attempts) {
        if (write.kind !== 'write' || write.action === 'touch' || write.invokedMs < startedMs) continue;
        const { outcome } = write;
        // A recognized retry changes nothing, and its first attempt may precede the watch.
        if (outcome.kind !== 'done' || outcome.dot === undefined || outcome.replayed) continue;
        const { dot } = outcome;
        const told = this.#states.get(history.key)?.find(({ state }) => seenCovers(state.context, dot));
        const sync = this.#syncs.find(({ metMs }) => metMs >= write.invokedMs);
        const metMs = Math.min(
          told?.atMs ?? Number.POSITIVE_INFINITY,
          sync?.metMs ?? Number.POSITIVE_INFINITY,
        );
        obligations.push({ sinceMs: write.returnedMs, metMs, change: { write, history } });
      }
    return obligations;
  }

  #violation({ sinceMs, metMs, change }: Obligation, { fromMs, untilMs, nodes }: HealthyPeriod): Violation {
    const write = change?.write;
    const what = write === undefined ? '`synced`' : `the ${write.action} #${write.id} of ${write.key}`;
    const end = Number.isFinite(metMs) ? `until ${Math.round(metMs)} ms` : 'until the end';
    return {
      checker: name,
      message:
        `${this.#watcher} waited for ${what} from ${Math.round(sinceMs)} ms ${end}, although ${nodes.join(', ')} ` +
        `were a healthy majority from ${Math.round(fromMs)} to ${Math.round(untilMs)} ms`,
      bucket: this.#bucket,
      key: write?.key ?? '',
      attempts: write === undefined ? [] : [write.id],
      atMs: untilMs,
    };
  }
}

/** Returns the period at whose end the obligation is overdue, if there is one. */
function periodFor({ sinceMs, change }: Obligation, run: WatchedRun): HealthyPeriod | undefined {
  const forMs = change === undefined ? run.bounds.syncMs : run.bounds.changeMs;
  const isStored = (nodes: readonly string[]): boolean => change === undefined || holds(nodes, change, run);
  const ofMajority = firstHealthyPeriod(run, sinceMs, forMs, isStored);
  if (ofMajority?.fromMs !== sinceMs) return ofMajority;
  const ofAll = firstHealthyPeriod(
    run,
    sinceMs - failoverMs,
    forMs,
    (nodes, replicas) => nodes.length === replicas.length && isStored(nodes),
  );
  return ofAll !== undefined && ofAll.fromMs < sinceMs ? ofAll : ofMajority;
}

/** Returns true if more replicas stored the write than are outside `nodes` or may have lost it since. */
function holds(
  nodes: readonly string[],
  { write, history }: NonNullable<Obligation['change']>,
  { memoryLosses }: WatchedRun,
): boolean {
  const { outcome, invokedMs, bucket, key } = write;
  if (outcome.kind !== 'done') return false;
  const missing = (isSynced: boolean): number =>
    [...history.currentReplicas, ...(history.formerReplicas ?? [])].filter(
      (replica) =>
        !nodes.includes(replica) ||
        memoryLosses.some(
          ({ node, atMs, lost, keys }) =>
            node === replica &&
            atMs >= invokedMs &&
            keys?.has(`${bucket}/${key}`) !== false &&
            !(isSynced && lost === 'unsynced'),
        ),
    ).length;
  return outcome.acked - outcome.hinted > missing(false) || outcome.synced - outcome.hinted > missing(true);
}
