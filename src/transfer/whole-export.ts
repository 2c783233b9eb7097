/**
 * Makes an export of a linearizable bucket hold only whole transactions. After the scan, it reads each key again that a transaction
 * has locked in the meantime, until no such key is left. See "Backups" in docs/internals/transactions.md.
 */

import { splitRecordKey } from '../core/layout/record-key.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import { forEachConcurrently } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import type { ExportedRecord, ExportProof } from '../gen/kindred/v1/export.ts';
import type { Call } from '../grpc-server/service.ts';
import { checkLease } from '../linearizable/core/lease.ts';
import type { NamedRange } from '../scan/api/named-range.ts';
import type { KeySteps, StepScope } from '../transaction/key-steps.ts';
import { pauseMsMax } from '../transaction/transaction-pauses.ts';
import { AttachedKeys } from './core/attached-keys.ts';
import { PauseSchedule } from './core/pause-schedule.ts';
import { exportedLinearizable } from './exported-record.ts';
import { polledKeysMax, WitnessSet, type WitnessSetDependencies } from './witness-set.ts';

export interface WholeExportDependencies extends WitnessSetDependencies {
  readonly env: Pick<Env, 'clock' | 'random' | 'timers'>;
  readonly steps: Pick<KeySteps, 'readFromLeader' | 'readLease'>;
}

/** Reads a key like `Get`. Resolves with `undefined` if the key has no value. */
type ReadKey = (recordKey: Uint8Array) => Promise<ExportedRecord | undefined>;

/** Exports a key that has no live value. Returns `undefined` to omit it. */
export type DeadKeyRow = (recordKey: Uint8Array, state: LinearizableRecord) => ExportedRecord | undefined;

type Cancelable = Pick<Call, 'cancelled'>;

/** The timeout for reading one key. */
export const readMs = 10_000;
const readsMax = 32;
const attachedKeysMax = 200_000;

export class WholeExport {
  readonly witnesses: WitnessSet;
  readonly #deps: WholeExportDependencies;
  readonly #named: NamedRange;
  readonly #get: ReadKey;
  readonly #deadKeyRow: DeadKeyRow | undefined;
  readonly #attached = new AttachedKeys();

  constructor(
    dependencies: WholeExportDependencies,
    named: NamedRange,
    get: ReadKey,
    deadKeyRow: DeadKeyRow | undefined,
  ) {
    this.witnesses = new WitnessSet(dependencies, named);
    this.#deps = dependencies;
    this.#named = named;
    this.#get = get;
    this.#deadKeyRow = deadKeyRow;
  }

  /** Reads a key that is locked or attached, or that the witnesses disagree on. Rejects with OperationError or StatusError. */
  async read(recordKey: Uint8Array): Promise<ExportedRecord | undefined> {
    if (this.witnesses.failure !== undefined) return await this.#get(recordKey);
    // A majority can miss a lock that a witness has already reported. Only the leader knows about all locks.
    const state = await this.#deps.steps.readFromLeader(this.#scope(), recordKey);
    const { lease } = state;
    // `Get` applies the lease's expiration time, and deletes the key if the lease has ended.
    const record = lease === undefined ? exportedLinearizable(recordKey, state) : await this.#get(recordKey);
    // Copy the keys, because they may belong to a network frame.
    const ownLease = lease && { ...lease, recordKey: Uint8Array.from(lease.recordKey) };
    this.#attached.read(Uint8Array.from(recordKey), record && ownLease);
    if (this.#attached.size > attachedKeysMax)
      this.witnesses.fail(`the bucket has more than ${attachedKeysMax} leases and attached keys`, false);
    return record ?? this.#deadKeyRow?.(recordKey, state);
  }

  /** Call this after the scan. It passes each correction to `send`, and stops early if the call is canceled. Rejects like `read`. */
  async correct(
    send: (correction: ExportedRecord) => Promise<void> | undefined,
    call: Cancelable,
  ): Promise<ExportProof> {
    const { witnesses } = this;
    const schedule = new PauseSchedule(pauseMsMax);
    const reread = async (recordKey: Uint8Array): Promise<void> => {
      if (call.cancelled) return;
      const record = await this.read(recordKey);
      await send(record ?? { key: splitRecordKey(recordKey), clock: undefined, versions: [] });
    };
    while (witnesses.failure === undefined) {
      const [locked, ended] = await Promise.all([witnesses.poll(), this.#keysOfEndedLeases(call)]);
      if (call.cancelled) witnesses.fail('the call was canceled', true);
      if (witnesses.failure !== undefined) break;
      if (locked.size >= polledKeysMax) this.#attached.postponeLastChecks();
      const keys = new Map([...locked, ...ended]);
      // This poll began after the last read, so the export has seen every lock of every transaction that it includes.
      if (keys.size === 0) return { proven: true, reason: '', retryable: false };
      await forEachConcurrently(keys.values(), Math.min(readsMax, keys.size), reread);
      const reads = keys.size + this.#attached.uncheckedCount;
      const decision = schedule.afterRound(reads, this.#deps.env.clock.monotonicMs());
      if (decision === 'pause') witnesses.pause();
      if (decision === 'give-up') witnesses.fail('transactions kept changing keys despite pauses', true);
    }
    return witnesses.failure;
  }

  async #keysOfEndedLeases(call: Cancelable): Promise<Map<string, Uint8Array>> {
    const ended = new Map<string, Uint8Array>();
    const leaseKeys = this.#attached.takeUnchecked();
    await forEachConcurrently(leaseKeys, Math.min(readsMax, leaseKeys.length), async (leaseKey) => {
      if (call.cancelled) return;
      const state = await this.#deps.steps.readLease(this.#scope(), leaseKey);
      for (const { recordKey, lease } of leaseKey.attached.values())
        if (!checkLease(lease, state).isAlive) ended.set(nameOf(recordKey), recordKey);
    });
    return ended;
  }

  #scope(): StepScope {
    return { bucket: this.#named.bucket, deadlineMs: this.#deps.env.clock.monotonicMs() + readMs };
  }
}
