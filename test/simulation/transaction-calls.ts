/** Sends the operations of `transaction-draw.ts` to simulated nodes, and records their history. */

import {
  type Check,
  GetRequest,
  type GetResponse,
  type Mutation,
  ScanRequest,
  ScanRequest_Content,
  TouchRequest,
  TransactRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, type Key, WriteOptions, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import {
  type Content,
  expiryOf,
  type KeyCheck,
  leaseKey,
  type Outcome,
  readOf,
  type Transaction,
  type TransactionHistory,
} from '../checkers/strictly-serializable.ts';
import {
  add,
  atLeast,
  check,
  collidingIds,
  put,
  remove,
  withGeneratedId,
  withId,
} from '../support/transaction-parts.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { allKeys, dataKeys } from '../workload/transaction-draw.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { placedNames } from './key-names.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

/** A write, which may be sent any number of times. */
export interface Write {
  readonly id: number;
  readonly kind: 'transaction' | 'single';
  readonly transaction: Transaction;
  readonly callMs: number;
  sends: number;
  /** The number of sends that definitely applied nothing. */
  rejections: number;
  /** True if the key's request history can't show whether a single write was applied. */
  isForgotten: boolean;
  first?: { readonly outcome: Outcome; readonly atMs: number };
}

const prefix = 'tx/';
export const range: { bucket: string; prefix: Uint8Array } = {
  bucket: linearizableBucket.name,
  prefix: Buffer.from(prefix),
};
const expiry = { $case: 'ttl', value: { seconds: 2, nanos: 0 } } as const;
/** A lease may end slightly before its TTL, because monotonic clocks drift. */
const leaseMsMin = 1_990;
const patient = { timeoutMs: 5_000 };

export class TransactionCalls {
  readonly seen: Record<string, Content> = {};
  readonly writes: Write[] = [];
  readonly problems: string[] = [];
  readonly #time: VirtualTime;
  readonly #reads: TransactionHistory = [];
  readonly #revisions = new Map<Content, number>();
  /** The earliest time at which each lease may expire. */
  readonly #expiries = new Map<string, number>();
  readonly #deps: WatchersDependencies;
  #names: ReadonlyMap<string, string> | undefined;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    this.#time = dependencies.time;
  }

  get history(): TransactionHistory {
    const writes = this.writes
      .filter(({ sends, rejections }) => sends > rejections)
      .map(({ transaction, callMs, first }) => ({
        op: { ...transaction, outcome: first?.outcome },
        callMs,
        returnMs: first?.atMs ?? Number.POSITIVE_INFINITY,
      }));
    return [...writes, ...this.#reads, ...[...this.#expiries].map(([lease, atMs]) => expiryOf(lease, atMs))];
  }

  begin(id: number, operation: Pick<Write, 'kind' | 'transaction'>): Write {
    const write = { ...operation, id, callMs: this.#time.nowMs, sends: 0, rejections: 0, isForgotten: false };
    const lease = operation.transaction.writes[leaseKey];
    if (typeof lease === 'string') this.#expiries.set(lease, write.callMs + leaseMsMin);
    this.writes.push(write);
    return write;
  }

  async send(node: ClientConnection, write: Write, timeoutMs: number): Promise<void> {
    if (!maySend(write)) return;
    const result = await this.#call(node, write, { timeoutMs });
    if (result.kind === 'failed') {
      const { writeOutcome, reason } = result.detail ?? {};
      if (writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED) write.rejections++;
      write.isForgotten ||= reason === ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN;
      if (reason === ErrorReason.ERROR_REASON_INVALID_REQUEST) this.problems.push(result.message);
      return;
    }
    const { applied, failedCheck, revision, revisions = [revision] } = result.response;
    const outcome = applied === false ? (failedCheck ?? 'lease-ended') : 'applied';
    const isReplayed = (result.response.replayed ?? result.response.report?.replayed) === true;
    if (isReplayed && write.sends === 1)
      this.problems.push(`request ${write.id} was sent once, but replayed`);
    const isCommitted = write.kind === 'transaction' && outcome === 'applied' && !isReplayed;
    if (isCommitted && revisions.length !== Object.keys(write.transaction.writes).length)
      this.problems.push(`request ${write.id} was committed without its revisions`);
    write.first ??= { outcome, atMs: this.#time.nowMs };
    if (outcome !== write.first.outcome)
      this.problems.push(`request ${write.id} returned ${write.first.outcome} and then ${outcome}`);
    for (const [at, [key, content]] of Object.entries(write.transaction.writes).entries())
      this.#see(key, content, revisions[at]);
  }

  /** Returns true if the read succeeded. */
  async read(node: ClientConnection, names: readonly string[]): Promise<boolean> {
    const callMs = this.#time.nowMs;
    const keys = names.map((name) => this.#keyOf(name));
    const result = await (keys.length === 1
      ? node.get(GetRequest.create({ key: keys[0] }), patient)
      : node.transactGet({ keys }, patient));
    if (result.kind === 'failed') return false;
    const states = 'results' in result.response ? result.response.results : [result.response];
    for (const [at, name] of names.entries()) this.#see(name, contentOf(states[at]), states[at]?.revision);
    const op = readOf(Object.fromEntries(names.map((name, at) => [name, contentOf(states[at])])));
    this.#reads.push({ op, callMs, returnMs: this.#time.nowMs });
    return true;
  }

  /** Sends a transaction that has only checks. It is a read, so it isn't retried, and a failure leaves no trace in the history. */
  async check(node: ClientConnection, checks: readonly KeyCheck[]): Promise<void> {
    const callMs = this.#time.nowMs;
    const request = TransactRequest.create({
      checks: checks.map((each) => ({ ...this.#checkOf(each), key: this.#keyOf(each.key) })),
    });
    const result = await node.transact(request, patient);
    if (result.kind === 'failed') return;
    const outcome = result.response.failedCheck ?? 'applied';
    this.#reads.push({ op: { checks, writes: {}, outcome }, callMs, returnMs: this.#time.nowMs });
  }

  /** A scan counts as a separate read of each key. It hides the lease key by the wall clock, so that key isn't checked. */
  async scan(node: ClientConnection): Promise<void> {
    const callMs = this.#time.nowMs;
    const found: Record<string, Content> = {};
    await node.scan(
      ScanRequest.create({ range, content: ScanRequest_Content.CONTENT_VERSIONS }),
      patient,
      ({ rows, done }) => {
        for (const { key, result } of rows) found[nameOf(key)] = contentOf(result);
        for (const key of done ? dataKeys : [])
          this.#reads.push({ op: readOf({ [key]: found[key] }), callMs, returnMs: this.#time.nowMs });
      },
    );
  }

  async renewLease(node: ClientConnection): Promise<void> {
    const key = this.#keyOf(leaseKey);
    const read = await node.get(GetRequest.create({ key }), patient);
    if (read.kind === 'failed') return;
    const lease = String(contentOf(read.response));
    const untilMs = this.#time.nowMs + leaseMsMin;
    const touch = await node.touch(
      TouchRequest.create({ key, expiry, context: read.response.context }),
      patient,
    );
    if (touch.kind === 'answered' && touch.response.applied)
      this.#expiries.set(lease, Math.max(untilMs, this.#expiries.get(lease) ?? 0));
  }

  #call(node: ClientConnection, write: Write, how: typeof patient): Promise<CallResult<WriteResponse>> {
    const { checks, writes, lease } = write.transaction;
    const options = WriteOptions.create(optionsOf(write));
    write.sends++;
    const mutations = Object.entries(writes).map(([name, content]) =>
      mutationOf(name, this.#keyOf(name), content),
    );
    const op = write.kind === 'single' ? mutations[0]?.op : undefined;
    if (op?.$case === 'put') return node.put({ ...op.value, options }, how);
    if (op?.$case === 'delete') return node.delete({ ...op.value, options }, how);
    if (op?.$case === 'update') return node.update({ ...op.value, options }, how);
    const request = TransactRequest.create({
      checks: checks.map((each) => ({ ...this.#checkOf(each), key: this.#keyOf(each.key) })),
      mutations,
      options,
      lease:
        lease === undefined
          ? undefined
          : { key: this.#keyOf(leaseKey), revision: this.#revisions.get(lease) ?? 0 },
    });
    return node.transact(request, how);
  }

  #keyOf(name: string): Key {
    this.#names ??= placedNames(
      this.#deps,
      allKeys.map((each) => prefix + each),
    );
    return { bucket: range.bucket, key: Buffer.from(this.#names.get(prefix + name) ?? prefix + name) };
  }

  #checkOf(asked: KeyCheck): Check {
    return 'is' in asked
      ? check(asked.key, this.#revisions.get(asked.is) ?? 'absent')
      : atLeast(asked.key, asked.atLeast);
  }

  #see(key: string, content: Content, revision: number | undefined): void {
    if (revision === undefined) return;
    this.seen[key] = content;
    if (typeof content !== 'string') return;
    const known = this.#revisions.get(content) ?? revision;
    if (known !== revision) this.problems.push(`${content} has the revisions ${known} and ${revision}`);
    this.#revisions.set(content, known);
  }
}

/** The fields of interest in the responses to all kinds of writes. */
interface WriteResponse {
  readonly context?: Uint8Array;
  readonly applied?: boolean | undefined;
  readonly failedCheck?: number | undefined;
  readonly revision?: number | undefined;
  readonly revisions?: readonly (number | undefined)[];
  readonly replayed?: boolean;
  readonly report?: { readonly replayed: boolean } | undefined;
}

function lacksId({ id, kind }: Write): boolean {
  return kind === 'transaction' && id % 7 === 0 && !collidingIds.includes(id);
}

/** A transaction without a request ID can be sent again only if no attempt may have been applied. */
export function maySend(write: Write): boolean {
  return !lacksId(write) || write.sends === write.rejections;
}

/** Most transactions have a generated ID. Every other retry of those comes from a caller that has taken the ID from an error. */
function optionsOf(write: Write): Partial<Pick<WriteOptions, 'requestId' | 'retry'>> {
  const { id, kind, sends } = write;
  if (lacksId(write)) return {};
  if (kind === 'single' || id % 5 === 0 || collidingIds.includes(id))
    return { ...withId(id).options, retry: sends > 0 };
  const { options } = withGeneratedId(id, sends > 0);
  return sends > 0 && (id + sends) % 2 === 0 ? { requestId: options.requestId } : options;
}

function mutationOf(name: string, key: Key, content: Content): Mutation {
  let mutation = remove(name);
  if (typeof content === 'number') mutation = add(name, content);
  if (typeof content === 'string') mutation = put(name, content, name === leaseKey ? { expiry } : {});
  if (mutation.op !== undefined) mutation.op.value.key = key;
  return mutation;
}

export function nameOf(key: Key | undefined): string {
  return new TextDecoder().decode(key?.key).slice(prefix.length).replace(/#.*/, '');
}

export function contentOf(state: GetResponse | undefined): Content {
  const body = state?.versions[0]?.body;
  if (body?.$case === 'merged') return Number(body.value.count);
  return body?.$case === 'value' ? new TextDecoder().decode(body.value.data) : undefined;
}
