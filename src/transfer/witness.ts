/**
 * This node's role as a witness of exports. For each export, it logs in memory the keys that it stores with a transaction's lock. See
 * "Backups" in docs/internals/transactions.md.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { MalformedError } from '../core/binary.ts';
import { equalBytes } from '../core/bytes.ts';
import { isInRange, type RecordRange } from '../core/layout/key-range.ts';
import type { Env } from '../env/env.ts';
import { bytesOfName, nameOf } from '../env/key-name.ts';
import { type AskWitness, AskWitness_Step, type WitnessReport } from '../gen/kindred/peer/v1/peer.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { LinearizableRecords } from '../replica/linearizable-records.ts';
import type { TransactionPauses } from '../transaction/transaction-pauses.ts';
import { BucketVoters } from './bucket-voters.ts';

export interface WitnessDependencies {
  readonly env: Pick<Env, 'clock'>;
  readonly layout: ClusterLayout;
  readonly acceptor: Pick<LinearizableRecords, 'onLock' | 'locksStored'>;
  readonly pauses: Pick<TransactionPauses, 'begin' | 'end'>;
  /** The replica ID of this node's store. */
  readonly store: number;
}

interface LockLog {
  readonly bucket: string;
  readonly range: RecordRange;
  /** See `Voters.digest`. */
  readonly voters: Uint8Array;
  /** The keys that were locked since they were last polled. */
  readonly keys: Set<string>;
  usedMs: number;
  /** Set once the log may be incomplete. */
  problem?: string;
}

/** A log is deleted if its export hasn't called for this long. */
export const logIdleMsMax = 60_000;
/** The limits for all logs together. */
const logsMax = 256;
const loggedBytesMax = 64 * 2 ** 20;
/** The approximate memory overhead of a logged key. */
const keyBytes = 64;
const polledKeysMax = 1_024;
const otherVoters = 'saw the replicas of the bucket change';

export class Witness {
  readonly voters: BucketVoters;
  readonly calls: Required<Pick<PeerCallHandlers, 'askWitness'>> = {
    askWitness: async (call) => ({ $case: 'witnessReport', value: await this.answer(call) }),
  };
  readonly #deps: WitnessDependencies;
  readonly #bytesMax: number;
  readonly #logs = new Map<number, LockLog>();
  #bytes = 0;

  constructor(dependencies: WitnessDependencies, bytesMax: number = loggedBytesMax) {
    this.#deps = dependencies;
    this.#bytesMax = bytesMax;
    this.voters = new BucketVoters(dependencies.layout);
    dependencies.acceptor.onLock((recordKey) => this.#locked(recordKey));
    // Other voting stores could commit a lock that no witness sees.
    dependencies.layout.onChange(() => {
      for (const log of this.#logs.values()) if (!this.#hasVoters(log)) this.#fail(log, otherVoters);
    });
  }

  /** Rejects with EngineError or MalformedError. */
  async answer(call: AskWitness): Promise<WitnessReport> {
    const { env, pauses, store } = this.#deps;
    const { exportId, step } = call;
    const report: WitnessReport = { store, keys: [], more: false, problem: '' };
    this.#removeIdle();
    const log = this.#logs.get(exportId);
    if (log !== undefined) log.usedMs = env.clock.monotonicMs();
    switch (step) {
      case AskWitness_Step.STEP_MARK:
        return { ...report, problem: await this.#mark(call) };
      case AskWitness_Step.STEP_POLL:
        if (log === undefined) return { ...report, problem: 'restarted or lost contact' };
        return { ...report, keys: this.#take(log), more: log.keys.size > 0, problem: log.problem ?? '' };
      case AskWitness_Step.STEP_RENEW:
        return report;
      case AskWitness_Step.STEP_PAUSE:
        pauses.begin(exportId, call.bucket);
        return report;
      case AskWitness_Step.STEP_CLOSE:
        pauses.end(exportId);
        this.#remove(exportId);
        return report;
      default:
        throw new MalformedError(`unknown witness step ${step}`);
    }
  }

  /** Returns the problem, or an empty string. */
  async #mark({ exportId, bucket, from, to, voters }: AskWitness): Promise<string> {
    const { env, acceptor } = this.#deps;
    const log: LockLog = {
      bucket,
      // Copy the bytes, because they belong to a network frame.
      range: { from: Uint8Array.from(from), to: Uint8Array.from(to) },
      voters: Uint8Array.from(voters),
      keys: new Set(),
      usedMs: env.clock.monotonicMs(),
    };
    if (!this.#hasVoters(log)) return otherVoters;
    if (this.#logs.size >= logsMax) return 'is serving too many exports';
    this.#logs.set(exportId, log);
    // A lock that is still queued for the disk would be in neither the log nor the scan.
    await acceptor.locksStored;
    return '';
  }

  #hasVoters({ bucket, voters }: LockLog): boolean {
    const current = this.voters.of(bucket);
    return current !== undefined && equalBytes(current.digest, voters);
  }

  #locked(recordKey: Uint8Array): void {
    if (this.#logs.size === 0) return;
    this.#removeIdle();
    const name = nameOf(recordKey);
    for (const log of this.#logs.values()) {
      if (log.problem !== undefined || !isInRange(log.range, recordKey) || log.keys.has(name)) continue;
      log.keys.add(name);
      this.#bytes += keyBytes + name.length;
      if (this.#bytes > this.#bytesMax) this.#fail(log, 'ran out of memory for the keys of new transactions');
    }
  }

  #take({ keys }: LockLog): Uint8Array[] {
    const taken: Uint8Array[] = [];
    for (const name of keys) {
      if (taken.length === polledKeysMax) break;
      keys.delete(name);
      this.#bytes -= keyBytes + name.length;
      taken.push(bytesOfName(name));
    }
    return taken;
  }

  #fail(log: LockLog, problem: string): void {
    log.problem ??= problem;
    for (const name of log.keys) this.#bytes -= keyBytes + name.length;
    log.keys.clear();
  }

  #remove(exportId: number): void {
    const log = this.#logs.get(exportId);
    if (log !== undefined) this.#fail(log, 'is closed');
    this.#logs.delete(exportId);
  }

  #removeIdle(): void {
    const oldestMs = this.#deps.env.clock.monotonicMs() - logIdleMsMax;
    for (const [exportId, { usedMs }] of this.#logs) if (usedMs < oldestMs) this.#remove(exportId);
  }
}
