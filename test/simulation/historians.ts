/**
 * Clients of buckets with a history, one of each type. Two authors put, delete and purge shared keys, also in transactions, while a third
 * reverts them and old backups are imported again. Other keys each stage one race between a revert and a put, or one retried revert.
 * `history-tells-writes` checks the reads. At the end, a restore must reproduce the history of each shared key.
 */

import { type ExportedRecord, ExportRequest, ImportRequest } from '../../src/gen/kindred/v1/export.ts';
import {
  GetHistoryRequest,
  type GetHistoryResponse,
  RevertOutcome,
  RevertRangeRequest,
  RevertRequest,
} from '../../src/gen/kindred/v1/history.ts';
import { DeleteRequest, PutRequest, TransactRequest } from '../../src/gen/kindred/v1/kv.ts';
import { Durability, Handoff, type Key, WriteOptions, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { microsOfTimestamp, timestampOf } from '../../src/grpc-server/protobuf-time.ts';
import { levelMessage } from '../../src/key-value/request-options.ts';
import { isExempt } from '../checkers/exemptions.ts';
import type { Violation } from '../checkers/history.ts';
import {
  historyTellsWrites,
  type KeyPast,
  type PastRequest,
  type ShownEntry,
} from '../checkers/history-tells-writes.ts';
import { hasLostMajority } from '../checkers/lost-data.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { historyBuckets, historyLimit, isLinearizableBucket } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, keyIn } from './feature-client.ts';
import type { KeyName } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { authors } from './world/access-tokens.ts';
import type { ClientConnection } from './world/client-connection.ts';

type Author = (typeof authors)[number];
/** Resolves with false if the attempt changed nothing. */
type Send = (node: ClientConnection, options: WriteOptions) => Promise<CallResult<boolean>>;

const strength = { $case: 'consistency', value: levelMessage('quorum') } as const;
const sharedPrefix = 'shared-';
/** Only the first key is reverted, and only the second is purged, because either excuses some missing entries. The third has both. */
const sharedKeys = ['reverted', 'purged', 'both'].map((name) => sharedPrefix + name);
const writesMax = 30;
const racesMax = 10;
const attemptsMax = 3;

export class Historians {
  readonly #deps: WatchersDependencies;
  readonly #buckets: readonly BucketHistorian[];

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    const buckets = dependencies.plan.historians === true ? historyBuckets : [];
    this.#buckets = buckets.map(({ name }) => new BucketHistorian(dependencies, name));
  }

  /** The keys that these clients wrote outside linearizable buckets. */
  get keys(): readonly KeyName[] {
    const written = this.#buckets.flatMap(({ pasts }) => [...pasts.values()]);
    return written
      .filter(({ bucket }) => !isLinearizableBucket(bucket))
      .map(({ bucket, key }) => ({ bucket, key }));
  }

  start(): void {
    for (const bucket of this.#buckets) bucket.start();
  }

  async stop(): Promise<void> {
    for (const bucket of this.#buckets) bucket.isStopped = true;
    for (const bucket of this.#buckets) await bucket.finish();
  }

  /** `clockErrorMs` is the greatest error of a wall clock during the run. */
  async end(clockErrorMs: number): Promise<readonly Violation[]> {
    const { cluster } = this.#deps;
    const violations: Violation[] = [];
    for (const bucket of this.#buckets) {
      violations.push(...(await bucket.end()));
      for (const past of bucket.pasts.values()) {
        const key = { ...past, ...cluster.observed(past.bucket, past.key) };
        const isLossExcused = (): boolean => isExempt('lost-disks', hasLostMajority(key, cluster.faults));
        const rules = { limit: historyLimit, skewMs: 2 * clockErrorMs, isLossExcused };
        violations.push(...historyTellsWrites(past, rules));
      }
    }
    return violations;
  }
}

class BucketHistorian {
  readonly pasts = new Map<string, KeyPast>();
  isStopped = false;
  readonly #deps: WatchersDependencies;
  readonly #bucket: string;
  readonly #clients: Readonly<Record<Author, FeatureClient>>;
  #values = 0;
  #running: Promise<unknown> = Promise.resolve();

  constructor(dependencies: WatchersDependencies, bucket: string) {
    this.#deps = dependencies;
    this.#bucket = bucket;
    const clientOf = (author: Author) => new FeatureClient(dependencies, `${author}-${bucket}`, author);
    this.#clients = { ann: clientOf('ann'), bob: clientOf('bob'), carl: clientOf('carl') };
  }

  start(): void {
    const tasks = [
      this.#writeShared('ann'),
      this.#writeShared('bob'),
      this.#undoShared(),
      this.#stageRaces(),
    ];
    this.#running = Promise.all(tasks);
  }

  finish(): Promise<void> {
    return this.#clients.carl.finish(this.#running, 'all historians stop');
  }

  /** Reads every key, and restores the shared ones under other names. */
  async end(): Promise<readonly Violation[]> {
    const { carl } = this.#clients;
    const violations: Violation[] = [];
    const shown = async (key: string): Promise<string> =>
      JSON.stringify(
        entriesOf(await carl.insist((node) => node.getHistory(this.#readRequest(key), callOptions))),
      );
    const work = async (): Promise<void> => {
      for (const key of this.pasts.keys()) await carl.insist((node) => this.#read(key, node));
      for (const record of await carl.insist((node) => this.#export(node))) {
        const key = Buffer.from(record.key?.key ?? []).toString();
        await carl.insist((node) => this.#import(node, [{ ...record, key: this.#key(`restored-${key}`) }]));
        const [saved, restored] = [await shown(key), await shown(`restored-${key}`)];
        if (saved === restored) continue;
        const message = `a restore has changed the history from ${saved} to ${restored}`;
        const place = { bucket: this.#bucket, key, attempts: [], atMs: this.#deps.time.nowMs };
        violations.push({ checker: 'history-tells-writes', message, ...place });
      }
    };
    await carl.finish(work(), `the histories of ${this.#bucket} are readable`);
    return violations;
  }

  async #writeShared(author: Author): Promise<void> {
    const client = this.#clients[author];
    const { random } = client;
    for (let count = 0; count < writesMax && !this.isStopped; count++) {
      await client.pause(random.between(1, 800));
      const key = random.pick(sharedKeys);
      if (random.percent(25))
        await this.#delete(author, key, !key.endsWith('reverted') && random.percent(40));
      else if (isLinearizableBucket(this.#bucket) && random.percent(35)) await this.#transact(author);
      else await this.#put(author, key);
      await this.#read(key, client.node);
    }
  }

  async #undoShared(): Promise<void> {
    const { carl } = this.#clients;
    const { random } = carl;
    let backup: ExportedRecord[] = [];
    for (let count = 0; count < racesMax && !this.isStopped; count++) {
      await carl.pause(random.between(1, 2_000));
      const key = random.pick(sharedKeys.filter((name) => !name.endsWith('purged')));
      await this.#revert(key, {}, { mayWriteMany: this.#bucket === historyBuckets[0]?.name });
      await this.#read(key, carl.node);
      // An import into a linearizable bucket is a new write, while in other buckets it only merges.
      if (isLinearizableBucket(this.#bucket) || random.percent(50)) continue;
      if (backup.length > 0) await this.#import(carl.node, backup);
      const result = await this.#export(carl.node);
      if (result.kind === 'answered' && (backup.length === 0 || random.percent(40))) backup = result.response;
    }
  }

  async #stageRaces(): Promise<void> {
    const { carl } = this.#clients;
    const { random } = carl;
    for (let count = 0; count < racesMax && !this.isStopped; count++) {
      await carl.pause(random.between(1, 1_500));
      const key = `race-${count}/`;
      const puts = [await this.#put('ann', key), await this.#put('ann', key)];
      const read = await this.#read(key, carl.node);
      if (read.kind === 'failed' || puts.some(({ endedMs }) => !Number.isFinite(endedMs))) continue;
      const { entries, context } = read.response;
      const [newer, older] = entries.map(({ writtenAt }) => writtenAt && microsOfTimestamp(writtenAt, ''));
      if (newer === undefined || older === undefined) continue;
      const seen = puts.map(({ value }) => value as string);
      const kind = random.pick(['key', 'range', 'retried']);
      if (kind === 'retried') await this.#revert(key, {}, {}, true);
      else {
        const undoing =
          kind === 'key'
            ? this.#revert(key, { context }, { seen })
            : this.#revertRange(key, older, newer, seen);
        await carl.pause(random.between(0, random.pick([2, 10, 50])));
        await Promise.all([
          undoing,
          this.#put('bob', key, isLinearizableBucket(this.#bucket) ? undefined : context),
        ]);
      }
      await this.#read(key, carl.node);
    }
  }

  async #put(author: Author, key: string, context?: Uint8Array): Promise<PastRequest> {
    const value = `${author}-${++this.#values}`;
    const request = this.#begin(key, { kind: 'put', author, value });
    const causality = context && ({ $case: 'context', value: context } as const);
    const put = PutRequest.create({ key: this.#key(key), value: { data: Buffer.from(value) }, causality });
    await this.#send([request], async (node, options) =>
      mapped(await node.put({ ...put, options }, callOptions), () => true),
    );
    return request;
  }

  async #delete(author: Author, key: string, purge: boolean): Promise<void> {
    const request = this.#begin(key, { kind: purge ? 'purge' : 'delete', author });
    await this.#send([request], async (node, options) =>
      mapped(
        await node.delete(DeleteRequest.create({ key: this.#key(key), purge, options }), callOptions),
        () => true,
      ),
    );
  }

  /** Some transactions fail their check after they have locked their keys. */
  async #transact(author: Author): Promise<void> {
    const { random } = this.#clients[author];
    const keys = sharedKeys.toSpliced(random.below(sharedKeys.length), 1);
    const requests = keys.map((key) =>
      this.#begin(key, { kind: 'put', author, value: `${author}-${++this.#values}` }),
    );
    const mutations = keys.map((key, at) => {
      const value = { data: Buffer.from(requests[at]?.value as string) };
      return { op: { $case: 'put', value: { key: this.#key(key), value } } } as const;
    });
    const test = { $case: 'condition', value: { test: { $case: 'present', value: true } } } as const;
    const checks = random.percent(25) ? [{ key: this.#key('never-written'), test }] : [];
    await this.#send(requests, async (node, { requestId, retry }) => {
      const request = TransactRequest.create({ checks, mutations, options: { requestId, retry } });
      return mapped(await node.transact(request, callOptions), ({ applied }) => applied);
    });
  }

  async #revert(
    key: string,
    fields: { context?: Uint8Array },
    more: Partial<PastRequest>,
    isRepeated = false,
  ): Promise<void> {
    const request = this.#begin(key, { kind: 'revert', author: 'carl', ...more });
    const send: Send = async (node, options) =>
      mapped(
        await node.revert(RevertRequest.create({ key: this.#key(key), ...fields, options }), callOptions),
        (response) => {
          const [entry] = entriesOf({ entries: response.restored });
          if (response.restored.length === 1 && more.mayWriteMany !== true) request.value = entry?.value;
          return response.replayed || response.outcome !== RevertOutcome.REVERT_OUTCOME_UNCHANGED;
        },
      );
    await this.#send([request], send, isRepeated);
  }

  /** Undoes the write at `newerMicros`, and nothing later. */
  async #revertRange(key: string, olderMicros: number, newerMicros: number, seen: string[]): Promise<void> {
    const request = this.#begin(key, { kind: 'revert', author: 'carl', seen });
    const range = { bucket: this.#bucket, prefix: Buffer.from(key) };
    const times = { to: timestampOf(olderMicros), writtenBefore: timestampOf(newerMicros + 1) };
    let isRestored = false;
    await this.#clients.carl.node.revertRange(
      RevertRangeRequest.create({ range, ...times }),
      { timeoutMs: 4_000 },
      ({ keys }) => {
        isRestored ||= keys.some(({ outcome }) => outcome === RevertOutcome.REVERT_OUTCOME_RESTORED);
      },
    );
    // The node makes several attempts, and doesn't say whether one of them is still in flight.
    if (isRestored) request.acknowledgedMs = this.#deps.time.nowMs;
  }

  /** Retries with the same request ID while the outcome is unknown, or in any case if `isRepeated` is set. */
  async #send(requests: readonly PastRequest[], send: Send, isRepeated = false): Promise<void> {
    const { time } = this.#deps;
    const client = this.#clients[requests[0]?.author as Author];
    const requestId = Buffer.from(Array.from({ length: 16 }, () => client.random.below(256)));
    const fixed = {
      strength,
      requestId,
      durability: Durability.DURABILITY_SYNC_QUORUM,
      handoff: Handoff.HANDOFF_STRICT,
    };
    let isUncertain = false;
    let acknowledgedMs = Number.POSITIVE_INFINITY;
    for (let attempt = 1; attempt <= attemptsMax; attempt++) {
      const result = await send(client.node, WriteOptions.create({ ...fixed, retry: attempt > 1 }));
      if (result.kind === 'failed')
        isUncertain ||= result.detail?.writeOutcome !== WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
      else if (result.response) acknowledgedMs = Math.min(acknowledgedMs, time.nowMs);
      if (!isRepeated && (result.kind === 'answered' || !isUncertain)) break;
      await client.pause(client.random.between(1, 200));
    }
    const mayBeApplied = isUncertain || Number.isFinite(acknowledgedMs);
    const endedMs = isUncertain ? Number.POSITIVE_INFINITY : time.nowMs;
    for (const request of requests) Object.assign(request, { acknowledgedMs, endedMs, mayBeApplied });
  }

  async #read(key: string, node: ClientConnection): Promise<CallResult<GetHistoryResponse>> {
    const { time } = this.#deps;
    const sentMs = time.nowMs;
    const result = await node.getHistory(this.#readRequest(key), callOptions);
    if (result.kind === 'answered')
      this.#past(key).reads.push({ sentMs, returnedMs: time.nowMs, entries: entriesOf(result.response) });
    return result;
  }

  async #export(node: ClientConnection): Promise<CallResult<ExportedRecord[]>> {
    const records: ExportedRecord[] = [];
    const request = ExportRequest.create({
      range: { bucket: this.#bucket, prefix: Buffer.from(sharedPrefix) },
    });
    const result = await node.export(request, { timeoutMs: 4_000 }, (message) =>
      records.push(...message.records),
    );
    return mapped(result, () => records);
  }

  async #import(node: ClientConnection, records: ExportedRecord[]): Promise<CallResult<undefined>> {
    let problem: string | undefined;
    const result = await node.import(
      ImportRequest.create({ records }),
      { timeoutMs: 4_000 },
      ({ failures }) => {
        problem ??= failures[0]?.status?.message;
      },
    );
    return problem === undefined ? result : { kind: 'failed', code: 2, message: problem, detail: undefined };
  }

  #begin(key: string, fields: Pick<PastRequest, 'kind' | 'author'> & Partial<PastRequest>): PastRequest {
    const never = Number.POSITIVE_INFINITY;
    const request = {
      sentMs: this.#deps.time.nowMs,
      acknowledgedMs: never,
      endedMs: never,
      mayBeApplied: true,
      ...fields,
    };
    this.#past(key).requests.push(request);
    return request;
  }

  #past(key: string): KeyPast {
    const past = this.pasts.get(key) ?? { bucket: this.#bucket, key, requests: [], reads: [] };
    this.pasts.set(key, past);
    return past;
  }

  #readRequest(key: string): GetHistoryRequest {
    return GetHistoryRequest.create({ key: this.#key(key), options: { strength } });
  }

  #key(name: string): Key {
    return keyIn(this.#bucket, name);
  }
}

function mapped<From, To>(result: CallResult<From>, convert: (response: From) => To): CallResult<To> {
  return result.kind === 'failed' ? result : { kind: 'answered', response: convert(result.response) };
}

function entriesOf({ entries }: Pick<GetHistoryResponse, 'entries'>): ShownEntry[] {
  return entries.map(({ body, author, current }) => ({
    value: body?.$case === 'value' ? Buffer.from(body.value.data).toString() : undefined,
    author,
    isCurrent: current,
  }));
}
