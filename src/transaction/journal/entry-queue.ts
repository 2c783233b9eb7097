/** The transactions that wait at their leader for a lane's next journal entry. Those that share a key get it in the order of arrival. */

import type { ClusterTime } from '../../core/causality/cluster-time.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { Timer } from '../../env/env.ts';
import { readRequest } from '../../linearizable/core/key-request.ts';
import type { LedKey } from '../../linearizable/core/leadership.ts';
import type { KeyLocks } from '../../linearizable/key-locks.ts';
import type { Lane } from '../../linearizable/lanes.ts';
import { type Decided, isPlain, type Proposal, StagedEntry, WriteTimes } from '../core/staged-entry.ts';
import type { Transaction } from '../transaction.ts';
import type { EntryWriter, EntryWriterDependencies, UsedKey } from './entry-writer.ts';

export interface EntryQueueDependencies
  extends Pick<EntryWriterDependencies, 'env' | 'layout' | 'partitionRegions'> {
  readonly clusterTime: ClusterTime;
  readonly writer: EntryWriter;
  readonly blocked: Pick<KeyLocks, 'isHeld'>;
}

/** Unless the result is an object or `unknown`, nothing was proposed. */
export type JournalResult =
  | Decided
  | 'unknown'
  /** The transaction needs two-phase commit. */
  | 'declined'
  /** Like `declined`, but only because a key stayed locked or in use. */
  | 'contended'
  /** Earlier entries used up the transaction's time. */
  | 'overloaded';

export interface Waiting extends Proposal<UsedKey> {
  readonly bucket: string;
  readonly gate: Transaction['gate'] | undefined;
  /** The last monotonic time at which the transaction may join an entry. */
  readonly startsByMs: number;
  /** When the transaction stops waiting for other kinds of requests. It is set once it has met one. */
  yieldsAtMs: number | undefined;
  /** Set once the transaction is in an entry. */
  decided: Decided | undefined;
  readonly resolve: (result: JournalResult | 'unprepared') => void;
  readonly reject: (error: unknown) => void;
}

/** Without this wait, one two-phase commit on a busy key would make all later transactions find the key locked, and lock it too. */
const contendedMsMax = 100;
const pollMs = 2;
const anyWrite = { ...readRequest, change: () => undefined };

export class EntryQueue {
  readonly #deps: EntryQueueDependencies;
  readonly #lane: Lane;
  readonly #times = new WriteTimes();
  #waiting: Waiting[] = [];
  /** The keys that are held only so that their running requests can end. */
  #reserved = new Map<LedKey, UsedKey>();
  #isPlanned = false;
  #timer: Timer | undefined;

  constructor(dependencies: EntryQueueDependencies, lane: Lane) {
    this.#deps = dependencies;
    this.#lane = lane;
  }

  add(waiting: Waiting): void {
    this.#waiting.push(waiting);
    this.#plan();
  }

  readonly #plan = (): void => {
    if (this.#isPlanned || this.#waiting.length === 0) return;
    this.#isPlanned = true;
    this.#timer?.cancel();
    this.#lane.add(this.#gather);
  };

  readonly #gather = (): void => {
    const { clock, timers } = this.#deps.env;
    const [nowMs, nowMicros] = [clock.monotonicMs(), this.#deps.clusterTime.nowMicros()];
    const entries = new Map<string, { readonly entry: StagedEntry<UsedKey>; readonly members: Waiting[] }>();
    const [wanted, reserved] = [new Set<LedKey>(), new Map<LedKey, UsedKey>()];
    this.#isPlanned = false;
    this.#waiting = this.#waiting.filter((waiting) => {
      const gathered = entries.get(waiting.bucket) ?? { entry: new StagedEntry<UsedKey>(), members: [] };
      let result: ReturnType<StagedEntry<UsedKey>['add']> | Obstacle;
      try {
        result =
          this.#obstacleOf(waiting, wanted, nowMs) ??
          gathered.entry.add(waiting, this.#times.next(nowMicros));
      } catch (error) {
        waiting.reject(error);
        return false;
      }
      if (result === 'locked') return true;
      if (result === 'full' || result === 'in-use') {
        for (const used of waiting.used) wanted.add(used.led);
        if (result === 'in-use') for (const used of waiting.used) reserved.set(used.led, used);
        return true;
      }
      if (typeof result === 'string') waiting.resolve(result);
      else {
        waiting.decided = result;
        gathered.members.push(waiting);
        entries.set(waiting.bucket, gathered);
      }
      return false;
    });
    // An entry takes over the reservations of its keys, so that no other request can start in between.
    const earlier = this.#reserved;
    for (const { entry } of entries.values()) {
      for (const { used } of entry.keys) {
        reserved.delete(used.led);
        if (!earlier.delete(used.led)) hold(used);
      }
    }
    for (const used of reserved.values()) if (!earlier.delete(used.led)) hold(used);
    this.#reserved = reserved;
    for (const used of earlier.values()) release(used);
    if (this.#waiting.length > 0) this.#timer = timers.after(pollMs, this.#plan);
    for (const { entry, members } of entries.values()) this.#commit(entry, members);
  };

  /** `wanted` has the keys that earlier transactions are waiting for. */
  #obstacleOf(waiting: Waiting, wanted: ReadonlySet<LedKey>, nowMs: number): Obstacle | undefined {
    const { layout, blocked, partitionRegions } = this.#deps;
    const { used, keys, gate } = waiting;
    if (layout.serving !== layout.version || gate?.obstacle() !== undefined) return 'declined';
    let [isBehind, isLocked, isInUse] = [false, false, false];
    for (let at = 0; at < used.length; at++) {
      const { partition, lead, led, key } = used[at] as UsedKey;
      const state = led.latest as LinearizableRecord;
      if (partition.readyNow !== lead || !isPlain(state, keys[at]?.plan.condition)) return 'declined';
      isBehind ||= wanted.has(led) || (led.held !== undefined && !this.#reserved.has(led));
      isLocked ||= state.intent !== undefined || blocked.isHeld(key, anyWrite);
      isInUse ||= led.running > 0;
    }
    if (nowMs >= waiting.startsByMs) return isBehind ? 'overloaded' : 'declined';
    if (!isLocked && (isBehind || !isInUse)) return isBehind ? 'full' : undefined;
    const waitMs = contendedMsMax + partitionRegions.allowanceMs((used[0] as UsedKey).key);
    waiting.yieldsAtMs ??= nowMs + Math.min(waitMs, (waiting.startsByMs - nowMs) / 4);
    if (nowMs >= waiting.yieldsAtMs) return 'contended';
    return isLocked ? 'locked' : 'in-use';
  }

  #commit({ keys }: StagedEntry<UsedKey>, members: readonly Waiting[]): void {
    const decided = (isCommitted: boolean): void => {
      for (const member of members) member.resolve(isCommitted ? (member.decided as Decided) : 'unknown');
    };
    this.#deps.writer.commit(this.#lane, keys, decided, () => {
      for (const { used } of keys) release(used);
      this.#plan();
    });
  }
}

/** A transaction keeps waiting after `full`, `locked` and `in-use`. */
type Obstacle = 'full' | 'locked' | 'in-use' | 'declined' | 'contended' | 'overloaded';

function hold({ partition, led }: UsedKey): void {
  led.users++;
  partition.hold(led);
}

function release({ partition, lead, led, name }: UsedKey): void {
  partition.unhold(led);
  lead.release(name);
}
