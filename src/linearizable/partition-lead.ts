/**
 * This node as the leader of one partition of linearizable keys. It carries out what core/linearizable decides, and asks
 * the owners what the generators yield. candidacy.ts takes the rounds.
 */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import type { Asking, OwnersCall, ReportedCorruption } from '../core/linearizable/key-agreement.ts';
import type { KnownLeader, Leadership, LedKey } from '../core/linearizable/leadership.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { encodeLinearizableRecord } from '../core/linearizable/linearizable-record-codec.ts';
import { areSameGroups, isMajority } from '../core/linearizable/owner-groups.ts';
import type { AskedKey, AskedOwner } from '../core/linearizable/owner-query.ts';
import type { Leader, PartitionPromise } from '../core/linearizable/partition-promise.ts';
import { sleep } from '../env/async.ts';
import { crc32 } from '../env/crc32.ts';
import { bytesOfName, nameOf } from '../env/key-name.ts';
import type { LinearizableMetrics } from '../observe/linearizable-metrics.ts';
import { Candidacy, type CandidacyParts, type Query } from './candidacy.ts';
import type { KeyWaits } from './key-waits.ts';
import { OwnersQuery, type OwnersQueryParts, type Shown } from './owners-query.ts';

/** Why this node no longer leads a partition. */
export type LeadEnd =
  /** An owner has promised a greater round. */
  | 'outbid'
  | 'no-majority'
  | 'owners-changed'
  | 'bucket-deleted'
  /** The round has no stamps left. */
  | 'used-up'
  /** The first owner leads again. */
  | 'handed-back'
  /** Deletions of the round have to be collected in a later round. */
  | 'renewed'
  /** This node's own store did not take a write, or has too much to store. */
  | 'own-disk';

export interface PartitionLeadParts extends OwnersQueryParts, CandidacyParts {
  readonly records: {
    /** See `LinearizableRecords.own`. Throws EngineError. */
    own(key: AskedKey): LinearizableRecord | undefined;
    /** See `LinearizableRecords.ageMs`. Throws EngineError. */
    ageMs(key: AskedKey, record: LinearizableRecord): number | undefined;
  };
  readonly disk: { readonly queuedBytes: number };
  readonly storeRebuild: { readonly isCopying: boolean };
  readonly metrics: Pick<LinearizableMetrics, 'taken' | 'ended' | 'contended'>;
  readonly waits: KeyWaits;
  /** Called when an owner that was asked for a record has a damaged one. */
  readonly onCorrupt: (key: AskedKey, corruption: ReportedCorruption) => void;
  /** Called when a question waits for a majority. Then `watch` has to be called regularly, until it returns false. */
  readonly onWaiting: (lead: PartitionLead) => void;
}

/** What became of the last question of a request to the owners. */
export interface RequestProgress {
  /** The owners that had done what they were asked when that was enough. */
  acked: number;
  /** See `OwnersQuery`. */
  hasReachedMajority: boolean;
}

/** A leader that reaches no majority goes on for this long, and takes no new round for as long after that. */
export const majorityMsMax = 1_000;
/** A node with more bytes than this waiting for its disk does not lead. Followers accept as much from one leader (`PeerServerOptions`). */
const queuedBytesMax = 64 * 2 ** 20;
const handBackLookMs = 2;
const contendedUsers = 16;

export class PartitionLead {
  readonly place: KeyPartition;
  readonly #parts: PartitionLeadParts;
  readonly #candidacy: Candidacy;
  #lead: Leadership | undefined;
  /** What `present` looked at when it last found that the round is valid. */
  #seen: { readonly lead: Leadership; readonly map: object; readonly promise: PartitionPromise } | undefined;
  #taking: Promise<Leadership | undefined> | undefined;
  /** The number of questions that wait for a majority, and since when none has reached one. */
  #waiting = 0;
  #waitingSinceMs = 0;
  #isWatched = false;
  #requests = 0;
  #ending: PromiseWithResolvers<void> | undefined;
  #takenMs = 0;

  constructor(parts: PartitionLeadParts, place: KeyPartition) {
    this.#parts = parts;
    this.place = place;
    this.#candidacy = new Candidacy(parts, place);
  }

  /** The round in which this node leads. `undefined`: it does not lead, or the round is no longer valid. */
  get present(): Leadership | undefined {
    const lead = this.#lead;
    if (lead === undefined) return undefined;
    const { owners, promises } = this.#parts;
    const { map } = owners;
    const promise = promises.get(this.place);
    // Each request asks several times, and nearly always nothing has changed.
    const isSame = this.#seen?.lead === lead && this.#seen.map === map && this.#seen.promise === promise;
    if (isSame) return lead;
    const isOver = lead.round <= owners.roundsFrom;
    if (isOver || !areSameGroups(lead.groups, owners.groupsOf(this.place))) this.#end('owners-changed');
    else if (promise.round > lead.round) this.#end('outbid');
    else this.#seen = { lead, map, promise };
    return this.#lead;
  }

  /** Requests that are being carried out. */
  get requests(): number {
    return this.#requests;
  }

  /** What `ready` would resolve with, if this node leads and nothing is in the way. That is so for nearly every request. */
  get readyNow(): Leadership | undefined {
    const lead = this.#ending === undefined ? this.present : undefined;
    return lead === undefined || lead.isUsedUp || this.#isBehind ? undefined : lead;
  }

  /** The round to continue in, if this node leads or may lead. `replaces`: the round of a leader that somebody has found dead. */
  async ready(replaces: number): Promise<Leadership | KnownLeader> {
    await this.#ending?.promise;
    const { present } = this;
    const isBehind = this.#isBehind;
    if (present !== undefined && !present.isUsedUp && !isBehind) return present;
    if (present !== undefined) this.#end(isBehind ? 'own-disk' : 'used-up');
    const { node, round } = this.#candidacy.knownLeader;
    if (node !== undefined && round > replaces) return { node, round };
    if (isBehind || this.#candidacy.isResting) return { node: undefined, round };
    this.#taking ??= this.#take().finally(() => {
      this.#taking = undefined;
    });
    return (await this.#taking) ?? this.#candidacy.knownLeader;
  }

  /**
   * Whether this node's disk is far behind while the others decide without it. Then no client waits for this disk, and without a
   * limit everything that clients write would stay in memory.
   */
  get #isBehind(): boolean {
    const { owners, leader, disk, storeRebuild } = this.#parts;
    const isDiskBehind = disk.queuedBytes > queuedBytesMax || storeRebuild.isCopying;
    return isDiskBehind && isMajority(owners.groupsOf(this.place), (store) => store !== leader.store);
  }

  /** The leader of a later round than this one: this node again, or another that can be reached. */
  successorOf({ round }: Leadership): KnownLeader | undefined {
    const { present } = this;
    const leader =
      present === undefined ? this.#candidacy.knownLeader : { node: this.#parts.self, round: present.round };
    return leader.node !== undefined && leader.round > round ? leader : undefined;
  }

  #take(): Promise<Leadership | undefined> {
    return this.#candidacy.take(
      (query, done) => this.#ask(query, done),
      (lead) => {
        this.#lead = lead;
        this.#takenMs = this.#parts.clock.monotonicMs();
        this.#parts.metrics.taken();
        return this.present;
      },
    );
  }

  /**
   * Does something for a key in this round. The result of `begin` says whether that was possible. Rejects with what `begin`
   * throws.
   */
  execute<Result>(
    lead: Leadership,
    key: AskedKey,
    begin: (lead: Leadership, led: LedKey) => Asking<Result>,
    deadlineMs: number,
    progress: RequestProgress = { acked: 0, hasReachedMajority: false },
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const name = nameOf(key.recordKey);
      const led = lead.use(name, () => this.#parts.records.own(key));
      if (led.users > contendedUsers) this.#parts.metrics.contended();
      const steps = begin(lead, led);
      this.#requests++;
      const end = (): void => {
        this.#requests--;
        lead.release(name);
      };
      const goOn = (shown: Shown): void => {
        let step: IteratorResult<OwnersCall, Result>;
        try {
          step = steps.next(shown);
        } catch (error) {
          end();
          reject(error);
          return;
        }
        if (step.done === true) {
          end();
          resolve(step.value);
          return;
        }
        const call = step.value;
        const responded = (responses: Shown): void => {
          const { acked } = progress;
          goOn(responses);
          if (call.kind === 'write') this.#parts.waits.ended(led, call.record.stamp, acked);
        };
        if (this.present !== lead) responded(undefined);
        else this.#execute({ lead, key, led, deadlineMs, progress }, call, responded);
      };
      goOn(undefined);
    });
  }

  /** Ends the lead if no majority was reached for too long. Returns whether a question still waits for one. */
  watch(): boolean {
    this.#isWatched = this.#waiting > 0;
    if (!this.#isWatched) return false;
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#waitingSinceMs >= majorityMsMax && this.#lead !== undefined)
      this.#resign('no-majority');
    return true;
  }

  /** Ends the round, and lets others lead for a while. */
  #resign(why: LeadEnd): void {
    this.#candidacy.rest(majorityMsMax);
    this.#end(why);
  }

  /** For how long this node has led in its present round, in milliseconds. */
  get ageMs(): number {
    return this.#parts.clock.monotonicMs() - this.#takenMs;
  }

  /**
   * Ends the round when everything that this node has begun is done. New requests wait for that. Afterwards the first owner leads
   * again, or this node in its next round.
   */
  async endQuietly(why: 'handed-back' | 'renewed', waitMs: number): Promise<void> {
    if (this.present === undefined || this.#ending !== undefined) return;
    this.#ending = Promise.withResolvers();
    const { clock, timers } = this.#parts;
    const untilMs = clock.monotonicMs() + waitMs;
    try {
      while (this.#requests > 0 && clock.monotonicMs() < untilMs) await sleep(timers, handBackLookMs);
      if (this.#requests > 0 || this.present === undefined) return;
      if (why === 'handed-back') this.#candidacy.rest(majorityMsMax);
      this.#end(why);
    } finally {
      this.#ending.resolve();
      this.#ending = undefined;
    }
  }

  /**
   * There may soon be new buckets with these names. A round that still knows a key of the deleted ones would take that for the newest state of
   * the new key, so it ends.
   */
  forgetBuckets(names: readonly string[]): void {
    const isOfThem = (key: string): boolean => names.includes(bucketNameOf(bytesOfName(key)));
    if (this.#lead?.knows(isOfThem) === true) this.#end('bucket-deleted');
  }

  #end(why: LeadEnd): void {
    this.#lead = undefined;
    this.#parts.metrics.ended(why);
  }

  #ask(
    { key, groups, needs, queryOf, deadlineMs, onRejected }: Query,
    done: (shown: Shown) => void,
    progress?: RequestProgress,
  ): void {
    const lead = this.#lead;
    const { clock, onCorrupt, onWaiting } = this.#parts;
    // The others wait for every single owner, and one that is slow says nothing about the majority.
    const needsMajority = needs !== 'compare' && needs !== 'remove';
    if (needsMajority) this.#waiting++;
    if (needsMajority && this.#waiting === 1) {
      this.#waitingSinceMs = clock.monotonicMs();
      if (!this.#isWatched) onWaiting(this);
      this.#isWatched = true;
    }
    const asked = new OwnersQuery(
      this.#parts,
      {
        key,
        groups,
        needs,
        queryOf,
        deadlineMs,
        onRejected: (round, leader, owner) => {
          this.#rejected(round, leader);
          onRejected?.(round, leader, owner);
        },
        onCorrupt: (corruption) => onCorrupt(key, corruption),
        onOwnFailure: () => {
          // This node's own store no longer holds the newest state of the round, and requests would start from it.
          if (needs === 'write' && lead !== undefined && this.#lead === lead) this.#resign('own-disk');
        },
      },
      (shown) => {
        if (needsMajority) this.#waiting--;
        if (shown !== undefined) this.#waitingSinceMs = clock.monotonicMs();
        if (progress !== undefined) {
          progress.acked = asked.responses;
          progress.hasReachedMajority = asked.hasReachedMajority;
        }
        done(shown);
      },
    );
    asked.start();
  }

  #rejected(round: number, leader: Leader | undefined): void {
    this.#candidacy.heard(round, leader);
    if (this.#lead !== undefined && this.#lead.round < round) this.#end('outbid');
  }

  #execute(work: LedWork, call: OwnersCall, goOn: (shown: Shown) => void): void {
    const { lead, led, key, deadlineMs, progress } = work;
    if (call.kind === 'wait') {
      this.#parts.waits.add(led, call.stamp, deadlineMs, (acked) => {
        if (acked !== undefined) progress.acked = acked;
        goOn(acked !== undefined && this.present === lead ? [] : undefined);
      });
      return;
    }
    const { layout } = this.#parts;
    if (layout.serving !== layout.version) {
      // Under the newer map, others may also hold the key.
      if (call.kind === 'remove') {
        goOn(undefined);
        return;
      }
      // This node's own store has to take each record first, and it takes none while a newer map is being stored.
      void layout.reached(layout.version + 1).then(() => {
        if (this.present === lead) this.#execute(work, call, goOn);
        else goOn(undefined);
      });
      return;
    }
    const query = queriesOf(call, lead.round);
    this.#ask(
      { key, groups: lead.groups, needs: call.kind, queryOf: query, deadlineMs },
      (shown) => {
        // What a majority has taken is decided, even if the round has ended since.
        goOn(call.kind === 'write' || this.present === lead ? shown : undefined);
      },
      progress,
    );
  }
}

interface LedWork {
  readonly lead: Leadership;
  readonly key: AskedKey;
  readonly led: LedKey;
  readonly deadlineMs: number;
  readonly progress: RequestProgress;
}

/** The questions to the individual stores for one call of a leader. */
function queriesOf(
  call: Exclude<OwnersCall, { readonly kind: 'wait' }>,
  round: number,
): (store: number) => AskedOwner['query'] {
  switch (call.kind) {
    case 'read':
      return () => ({ kind: 'show', round, isStampEnough: false });
    case 'confirm':
    case 'compare':
      return () => ({ kind: 'show', round, isStampEnough: true });
    case 'write': {
      const { mends } = call;
      const record = encodeLinearizableRecord(call.record, crc32);
      return (store) => ({ kind: 'store', record, mends: mends?.owner === store ? mends.damage : 0 });
    }
    case 'remove': {
      const { stamp, revision } = call.record;
      return () => ({ kind: 'remove', round, stamp, revision });
    }
    case 'raise-floor':
      throw new Error('assertion failed: new owners learn floors when they are compared');
  }
}
