/**
 * Charges a scan, an export or a range deletion for what it reads, and paces it to its caller's quotas. It works in small steps and
 * leaves part of the quota unused, so that it doesn't lock out the caller's own gets and puts.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { isWithinKeyGroup, type RecordRange } from '../../core/layout/key-range.ts';
import { bucketNameOf, placingPart, recordKeyOf } from '../../core/layout/record-key.ts';
import type { HotSpots } from '../../core/traffic/hot-spots.ts';
import { sleep } from '../../env/async.ts';
import { nameOf } from '../../env/key-name.ts';
import type { QuotaAccount } from '../../grpc-server/core/caller-rights.ts';
import type { Call } from '../../grpc-server/service.ts';
import type { ReadAmount } from '../caller-queues.ts';
import { type PageCost, pageReadMax } from '../partition-pages.ts';
import type { PageMeter } from '../partition-scan.ts';

export interface ScanMeterDependencies extends Pick<NodeContext, 'env' | 'metrics'> {
  readonly hotSpots?: HotSpots | undefined;
}

export type MeteredCaller = Pick<Call, 'rights' | 'address'>;

/** Is called before each part of a wait, and returns false to stop waiting. */
type KeepsWaiting = () => boolean | Promise<boolean>;

/** Reading this many records counts as one operation. Each partition that a scan checks counts as a record. */
const recordsPerOperation = 100;
/** A step uses this much of the quota, but no less than `stepMin`. */
const stepSeconds = 0.1;
const stepMin: ReadAmount = { records: 128, bytes: 16 * 1024 };
/** A quota allows a burst of one second's worth. This much of the burst is left for other requests. */
const spareSeconds = 0.85;
/** After this time, a step starts even if the quota is slightly in debt, so that other requests can't starve it. */
const spareMs = 1_000;
const debtSeconds = 0.05;
/** A wait is checked this often, because the quota or this node's share of it may grow. */
const checkMs = 250;

export class ScanMeter implements PageMeter {
  /** The caller's identity, or its address if it has none. */
  readonly caller: string;
  readonly #deps: ScanMeterDependencies;
  readonly #range: RecordRange;
  readonly #bucket: string;
  readonly #account: QuotaAccount | undefined;
  readonly #total = { pages: 0, records: 0, bytes: 0 };
  /** The size of the current step, which is infinite without a quota, and how much of it has been used. */
  #step: ReadAmount;
  #used = { records: 0, bytes: 0 };

  constructor(dependencies: ScanMeterDependencies, { rights, address }: MeteredCaller, range: RecordRange) {
    this.caller = rights?.describe().identity || (address ?? '');
    this.#deps = dependencies;
    this.#range = range;
    this.#bucket = bucketNameOf(range.from);
    this.#account = rights?.account?.(this.#bucket);
    this.#step = this.#nextStep();
  }

  /** How much a replica may read for one request. */
  get readMax(): ReadAmount {
    const { records, bytes } = this.#step;
    return { records: Math.min(pageReadMax.records, records), bytes: Math.min(pageReadMax.bytes, bytes) };
  }

  /** The number of pages that fit in a step. A few empty pages prove little, so the estimate adds a full one to those that were read. */
  get pagesPerStep(): number {
    const { pages, records, bytes } = this.#total;
    const fitting = Math.min(this.#step.records / records, this.#step.bytes / (bytes + this.readMax.bytes));
    return Math.floor(Math.max(1, pages) * fitting);
  }

  pageRead({ records, bytes, dead }: PageCost): void {
    this.#total.pages++;
    this.#total.records += records + 1;
    this.#total.bytes += bytes;
    this.charge({ records: records + 1, bytes });
    if (records === 0) return;
    const { env, metrics, hotSpots } = this.#deps;
    metrics.cluster.scannedRecords.with(this.#bucket, 'live').add(records - dead);
    metrics.cluster.scannedRecords.with(this.#bucket, 'dead').add(dead);
    if (2 * dead <= records) return;
    const range = this.#range;
    const place = isWithinKeyGroup(range)
      ? placingPart(range.from)
      : recordKeyOf(this.#bucket, new Uint8Array(0));
    hotSpots?.addDead(nameOf(place), dead, env.clock.monotonicMs());
  }

  charge({ records, bytes }: ReadAmount): void {
    this.#used.records += records;
    this.#used.bytes += bytes;
    this.#account?.charge(records / recordsPerOperation, bytes);
  }

  /** Waits for the quota if the step is used up. */
  pace(keepsWaiting: KeepsWaiting): Promise<void> | undefined {
    const { records, bytes } = this.readMax;
    if (this.#used.records < records && this.#used.bytes < bytes) return undefined;
    this.#used = { records: 0, bytes: 0 };
    this.#step = this.#nextStep();
    return this.wait(keepsWaiting);
  }

  /** Waits for the quota, and charges the deletion of one key. Calls must not overlap, or they would run up a debt. */
  async payForDelete(keepsWaiting: KeepsWaiting): Promise<void> {
    if (this.#account === undefined) return;
    await this.wait(keepsWaiting, 0);
    if (await keepsWaiting()) this.#account.charge(1, 0);
  }

  /** A step pays only after it has read, so the jitter keeps all waiting scans from starting at once. */
  async wait(keepsWaiting: KeepsWaiting, jitterMs = 100): Promise<void> {
    const { clock, timers, random } = this.#deps.env;
    const sparesUntilMs = clock.monotonicMs() + spareMs;
    for (;;) {
      const waitMs =
        this.#account?.waitMs(clock.monotonicMs() < sparesUntilMs ? spareSeconds : -debtSeconds) ?? 0;
      if (waitMs === 0 || !(await keepsWaiting())) return;
      await sleep(timers, Math.min(waitMs, checkMs) + jitterMs * random.fraction());
    }
  }

  #nextStep(): ReadAmount {
    const { operations = Number.POSITIVE_INFINITY, bytes = Number.POSITIVE_INFINITY } =
      this.#account?.rates() ?? {};
    return {
      records: Math.max(stepMin.records, Math.ceil(stepSeconds * operations * recordsPerOperation)),
      bytes: Math.max(stepMin.bytes, Math.ceil(stepSeconds * bytes)),
    };
  }
}
