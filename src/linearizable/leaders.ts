/** The partitions of linearizable keys that this node leads, or was asked to lead. */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import { PartitionTable } from '../core/layout/partition-table.ts';
import type { ExpiryClock } from '../core/linearizable/expiry.ts';
import type { AskedKey } from '../core/linearizable/owner-query.ts';
import type { BackgroundService } from '../env/background-service.ts';
import { Deadlines } from '../env/deadlines.ts';
import type { Env, Timer } from '../env/env.ts';
import { bytesOfName } from '../env/key-name.ts';
import { KeyWaits } from './key-waits.ts';
import type { OwnersQuery } from './owners-query.ts';
import { majorityMsMax, PartitionLead, type PartitionLeadParts } from './partition-lead.ts';

export interface LeadersDependencies
  extends Omit<PartitionLeadParts, 'onWaiting' | 'clock' | 'timers' | 'waits' | 'queries'> {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  /** Called now and then for a key that a majority may not hold, though nobody writes it now. The leader has to write it again. */
  readonly onUnsettled: (key: Pick<AskedKey, 'recordKey' | 'replication'>) => void;
}

/** How often a leader checks whether it still reaches a majority. */
const watchMs = majorityMsMax / 4;
/** How often partitions are given back to their first owners, and keys are settled whose writers have given up. */
const cleanupMs = 60_000;
/** How long a leader that ends its round waits for requests that have begun. */
export const quietMsMax = 100;

export class Leaders implements BackgroundService {
  readonly #deps: LeadersDependencies;
  readonly #parts: PartitionLeadParts;
  readonly #partitions = new PartitionTable<PartitionLead>();
  #waiting: PartitionLead[] = [];
  #watchTimer: Timer | undefined;
  #cleanupTimer: Timer | undefined;
  #isStopped = false;

  constructor(dependencies: LeadersDependencies) {
    this.#deps = dependencies;
    const { env } = dependencies;
    this.#parts = {
      ...dependencies,
      clock: env.clock,
      timers: env.timers,
      waits: new KeyWaits(env),
      queries: new Deadlines<OwnersQuery>(env, (query) => query.end()),
      onWaiting: (lead) => this.#watch(lead),
    };
  }

  of(place: KeyPartition): PartitionLead {
    let lead = this.#partitions.get(place);
    if (lead === undefined) {
      // A new object, because `place` may be that of a key.
      lead = new PartitionLead(this.#parts, { replication: place.replication, partition: place.partition });
      this.#partitions.set(place, lead);
      this.#cleanupTimer ??= this.#deps.env.timers.every(cleanupMs, () => {
        this.#settle();
        this.#handBack();
      });
    }
    return lead;
  }

  /** The clock by which this node, as the leader, decides whether the key has expired. */
  clockOf(key: AskedKey): ExpiryClock {
    const { env, records, onUnsettled } = this.#deps;
    return {
      wallMicros: () => env.clock.wallMicros(),
      ageMs: (record) => {
        const ageMs = records.ageMs(key, record);
        // This node missed the write. The lifetime starts over when the key is written again, and this node then stores it.
        if (ageMs === undefined) onUnsettled(key);
        return ageMs ?? 0;
      },
    };
  }

  /** Partitions that this node leads now. */
  get count(): number {
    let count = 0;
    for (const lead of this.#partitions.values()) if (lead.present !== undefined) count++;
    return count;
  }

  /** Keys of these partitions with a request under way, or whose newest record may not have reached a majority. */
  get keysBusy(): number {
    let count = 0;
    for (const lead of this.#partitions.values()) count += lead.present?.keyCount ?? 0;
    return count;
  }

  /** No disk holds anything of these deleted buckets any more, so their names are free. */
  forgetBuckets(names: readonly string[]): void {
    if (names.length === 0) return;
    for (const lead of this.#partitions.values()) lead.forgetBuckets(names);
  }

  stop(): void {
    this.#isStopped = true;
    this.#watchTimer?.cancel();
    this.#cleanupTimer?.cancel();
  }

  #watch(lead: PartitionLead): void {
    this.#waiting.push(lead);
    if (this.#watchTimer !== undefined || this.#isStopped) return;
    this.#watchTimer = this.#deps.env.timers.every(watchMs, () => {
      this.#waiting = this.#waiting.filter((each) => each.watch());
      if (this.#waiting.length > 0) return;
      this.#watchTimer?.cancel();
      this.#watchTimer = undefined;
    });
  }

  /** Otherwise the leader would remember these keys, with their values, until its round ends. */
  #settle(): void {
    for (const { present, place } of this.#partitions.values())
      for (const name of present?.unsettled() ?? [])
        this.#deps.onUnsettled({ recordKey: bytesOfName(name), replication: place.replication });
  }

  #handBack(): void {
    const { owners, self, client } = this.#deps;
    for (const lead of this.#partitions.values()) {
      if (lead.present === undefined) continue;
      const [first] = owners.replicasOf(lead.place);
      if (first !== undefined && first !== self && client.isResponding(first))
        void lead.endQuietly('handed-back', quietMsMax);
    }
  }
}
