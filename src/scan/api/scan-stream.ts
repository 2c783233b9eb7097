/** Streams the results of Scan and Export. Each message carries a token for resuming the scan after the message's last row. */

import type { Strength } from '../../core/consistency-level.ts';
import { OperationError } from '../../core/failure.ts';
import { partitionId } from '../../core/identity.ts';
import { endOfGroup, endOfRange } from '../../core/layout/key-range.ts';
import type { Env } from '../../env/env.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import { itemStatusOfError, reasonText, StatusError } from '../../grpc-server/status.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import { confirmedError } from '../../key-value/named-key.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { strengthText } from '../../key-value/request-options.ts';
import type { ScanPosition, ScanTokens } from '../core/resume-token.ts';
import { type FoundKey, rowKeyOf } from '../partition-scan.ts';
import { type BucketScanOptions, type ScanBucket, scanStart } from '../range-scan.ts';
import type { NamedRange } from './named-range.ts';
import { ScanMeter } from './scan-meter.ts';

export interface ScanDependencies {
  readonly scanBucket: ScanBucket;
  readonly resumeTokens: ScanTokens;
  readonly partitions: number;
}

export interface ScanningNode extends OperationDependencies {
  readonly scans: ScanDependencies;
}

export type ScanCall<Response> = Pick<
  StreamingCall<Response>,
  'rights' | 'address' | 'deadlineMs' | 'cancelled' | 'send'
>;

export interface FoundRow<Row> {
  /** The row to send, or `undefined` if the key is only counted. */
  readonly row: Row | undefined;
  /** The size of the key plus the data returned for it, measured in stored bytes. */
  readonly bytes: number;
}

export interface FoundMessage<Row> {
  readonly rows: Row[];
  readonly resumeToken: Uint8Array;
  /** The progress of the whole scan, including the earlier requests that this one resumes. */
  readonly progress: { readonly fraction: number; readonly rows: number; readonly bytes: number };
  readonly done: boolean;
}

export interface ScanStreamOptions<Read, Row, Response>
  extends Pick<
    BucketScanOptions<Read>,
    | 'byPartition'
    | 'folders'
    | 'within'
    | 'records'
    | 'withDeleted'
    | 'groups'
    | 'witnesses'
    | 'replicas'
    | 'read'
  > {
  readonly named: NamedRange;
  readonly strength: Strength;
  /** The token from an earlier response, or empty to start from the beginning. */
  readonly resumeToken: Uint8Array;
  /** Identifies the scan. A resume token is valid only for requests with the same target. */
  readonly target: Uint8Array;
  /** The maximum number of rows. Unlimited by default. */
  readonly limit?: number | undefined;
  /** True if `rowOf` skips most keys, so `limit` says nothing about how many keys to read. */
  readonly isFiltered?: boolean;
  /** Converts a key to a row, or returns `undefined` to skip the key. */
  readonly rowOf: (found: FoundKey<Read>) => MaybePromise<FoundRow<Row> | undefined>;
  /** If set, receives each row with the token that resumes the scan after that row. */
  readonly setRowToken?: ((row: Row, token: Uint8Array) => void) | undefined;
  /** Called before the first key is read. */
  readonly onStart?: (() => Promise<void>) | undefined;
  /**
   * Called after the last key has been read, and before the last message is built. `send` sends a message with the remaining rows, and
   * charges the caller's quota for `bytes` more.
   */
  readonly onEnd?: ((send: (bytes: number) => Promise<void>) => Promise<void>) | undefined;
  readonly messageOf: (message: FoundMessage<Row>) => Response;
}

/** Lets callbacks return synchronously, because a promise per key would dominate the cost of a large scan. */
export type MaybePromise<Value> = Value | Promise<Value>;

/** A message is sent when it reaches this size. A smaller, nonempty message is sent after `rowsWaitMs`. */
export const messageBytes: number = 64 * 1024;
const rowsWaitMs = 50;
/** The interval between progress messages when there are no rows. */
const progressMs = 1_000;
/**
 * The progress interval for a filtered scan. It is shorter because the scan may find no rows, in which case
 * the client sees only progress messages.
 */
const filteredProgressMs = 250;
/** The approximate size of a row, excluding its key and value. */
const rowBytes = 200;

/**
 * Serves a Scan or Export call and records its metrics. `optionsOf` validates the request. Returns false if the client disconnected
 * early. Rejects with StatusError.
 */
export async function serveScan<Read, Row, Response>(
  method: 'Scan' | 'Export' | 'RevertRange',
  bucket: string,
  call: ScanCall<Response>,
  node: ScanningNode,
  optionsOf: () => ScanStreamOptions<Read, Row, Response>,
): Promise<boolean> {
  const { env, buckets, metrics, mapVersion, reportIncident } = node;
  const startedMs = env.clock.monotonicMs();
  let level = '';
  const ended = (code: string, reason: string): void => {
    const seconds = (env.clock.monotonicMs() - startedMs) / 1000;
    metrics.requestEnded(method, buckets.has(bucket) ? bucket : '', level, code, reason, seconds);
  };
  try {
    const options = optionsOf();
    if (method === 'Scan') level = strengthText(options.strength);
    const isWhole = await new FoundStream(call, node, options).run();
    ended(isWhole ? 'OK' : 'CANCELLED', '');
    return isWhole;
  } catch (error) {
    const attempt = { kind: 'read', hasRequestId: false, isRetry: false, encodeContext: undefined } as const;
    const confirmed = await confirmedError(error, node, call.deadlineMs);
    const item = itemStatusOfError(confirmed, { ...attempt, mapVersion: mapVersion() }, reportIncident);
    ended(codeText(item.code), reasonText(item.detail?.reason ?? 0));
    throw new StatusError(item);
  }
}

class FoundStream<Read, Row, Response> {
  readonly #call: ScanCall<Response>;
  readonly #env: Env;
  readonly #meter: ScanMeter;
  readonly #scans: ScanDependencies;
  readonly #options: ScanStreamOptions<Read, Row, Response>;
  /** See `StreamTokens`. */
  readonly #scope: Uint8Array;
  /** The position after the last key that was read. */
  #position: ScanPosition;
  /** Totals for the whole scan. */
  readonly #total: { rows: number; bytes: number };
  /** The rows of the next message. */
  #rows: Row[] = [];
  #bytes = 0;
  #sentMs: number;
  #fraction = 0;

  /** Throws OperationError if the resume token belongs to a different scan. */
  constructor(call: ScanCall<Response>, node: ScanningNode, options: ScanStreamOptions<Read, Row, Response>) {
    const { env, scans } = node;
    this.#call = call;
    this.#meter = new ScanMeter(node, call, options.named.range);
    this.#env = env;
    this.#scans = scans;
    this.#options = options;
    const { resumeTokens } = scans;
    const { target, resumeToken } = options;
    this.#scope = resumeTokens.scopeOf(target);
    const { position, rows, bytes } =
      resumeToken.length === 0
        ? { position: scanStart, rows: 0, bytes: 0 }
        : resumeTokens.decode(resumeToken, this.#scope, 'resume_token');
    this.#position = position;
    this.#total = { rows, bytes };
    // A filtered scan reports its first batch at once, so that even a call with a short deadline gets a resume token.
    this.#sentMs = options.isFiltered === true ? Number.NEGATIVE_INFINITY : env.clock.monotonicMs();
  }

  /** Returns false if the client disconnected early. Rejects with OperationError or any error from `read`. */
  async run(): Promise<boolean> {
    const { named, strength, records, withDeleted, groups, witnesses, read, limit, onStart, onEnd } =
      this.#options;
    const { setRowToken } = this.#options;
    const { scanBucket, partitions } = this.#scans;
    const { bucket, range } = named;
    const rowsMax = limit === undefined ? Number.POSITIVE_INFINITY : this.#total.rows + limit;
    const from = this.#position;
    const rejection = this.#call.rights?.begin(bucket.name);
    if (rejection !== undefined) {
      // Released backup commands expect an export with witnesses to wait for the quota, even at its start.
      if (witnesses === undefined) throw new OperationError(rejection);
      await this.#meter.wait(() => !this.#call.cancelled);
      if (this.#call.cancelled) return false;
    }
    if (onStart !== undefined) await onStart();
    const keys = scanBucket(bucket.name, strength, {
      range,
      from,
      records,
      withDeleted,
      groups,
      witnesses,
      replicas: this.#options.replicas,
      byPartition: this.#options.byPartition,
      folders: this.#options.folders,
      within: this.#options.within,
      meter: this.#meter,
      read,
      limit: this.#options.isFiltered === true ? undefined : limit,
    });
    for await (const { partition, found, next, fraction } of keys) {
      // A message in the middle of the last batch must not claim that the scan is complete.
      if (next !== undefined) this.#fraction = fraction;
      for (const key of found) {
        const made = this.#options.rowOf(key);
        const row = made instanceof Promise ? await made : made;
        if (row !== undefined) this.#add(row);
        const skipsGroup = groups === true && partition !== undefined;
        this.#position = { partition, after: skipsGroup ? endOfGroup(key.recordKey) : rowKeyOf(key) };
        if (row?.row !== undefined) setRowToken?.(row.row, this.#token());
        const isAtLimit = this.#total.rows === rowsMax;
        if (isAtLimit || this.#isFull) await this.#send(false);
        if (isAtLimit || this.#call.cancelled) return !this.#call.cancelled;
      }
      // Resuming from the final token returns no rows.
      const last = partition === undefined ? undefined : partitionId(partitions - 1);
      this.#position = next ?? { partition: last, after: endOfRange(range) };
      if (next === undefined) break;
      if (this.#isDue) await this.#send(false);
      await this.#meter.pace(this.#keepsWaiting);
      if (this.#call.cancelled) return false;
    }
    if (onEnd !== undefined)
      await onEnd(async (bytes) => {
        this.#meter.charge({ records: 0, bytes });
        await this.#send(false);
        await this.#meter.pace(this.#keepsWaiting);
      });
    await this.#send(true);
    return !this.#call.cancelled;
  }

  /** Progress messages show the client that a scan is still alive while it waits for its quota. */
  readonly #keepsWaiting = async (): Promise<boolean> => {
    if (this.#rows.length > 0 || this.#isDue) await this.#send(false);
    return !this.#call.cancelled;
  };

  get #isDue(): boolean {
    const emptyMs = this.#options.isFiltered === true ? filteredProgressMs : progressMs;
    return this.#env.clock.monotonicMs() - this.#sentMs >= (this.#rows.length > 0 ? rowsWaitMs : emptyMs);
  }

  get #isFull(): boolean {
    return this.#bytes + this.#rows.length * rowBytes >= messageBytes;
  }

  #add({ row, bytes }: FoundRow<Row>): void {
    if (row !== undefined) {
      this.#rows.push(row);
      this.#bytes += bytes;
    }
    this.#total.rows++;
    this.#total.bytes += bytes;
  }

  #token(): Uint8Array {
    const { rows, bytes } = this.#total;
    return this.#scans.resumeTokens.encode({ position: this.#position, rows, bytes }, this.#scope);
  }

  /** Sends a message and waits for flow control. */
  async #send(done: boolean): Promise<void> {
    const { messageOf } = this.#options;
    const { rows, bytes } = this.#total;
    const fraction = done ? 1 : this.#fraction;
    const message = {
      rows: this.#rows,
      resumeToken: this.#token(),
      progress: { fraction, rows, bytes },
      done,
    };
    const sent = this.#call.send(messageOf(message));
    this.#rows = [];
    this.#bytes = 0;
    await sent;
    this.#sentMs = this.#env.clock.monotonicMs();
  }
}
