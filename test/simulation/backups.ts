/**
 * Takes backups of a linearizable bucket while clients run transactions and end leases in it. They all work in bursts that start just
 * before a fault or with a new cluster map. Once the faults have ended, a backup must be proven.
 */

import { hasWholeTransactions } from '../../src/backup/export-stream.ts';
import { ExportRequest, type ExportResponse } from '../../src/gen/kindred/v1/export.ts';
import { DeleteRequest, type Mutation, PutRequest, TransactRequest } from '../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { backupProblem, type FinishedBackup, type PairWrite } from '../checkers/backups-are-whole.ts';
import type { Violation } from '../checkers/history.ts';
import { exportedValues } from '../support/exported-values.ts';
import { add, put, remove, withGeneratedId, withId } from '../support/transaction-parts.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, keyIn } from './feature-client.ts';
import { placedNames } from './key-names.ts';
import type { WatchersDependencies } from './watchers.ts';

const bucket = linearizableBucket.name;
const accounts = [0, 1, 2, 3, 4].map((number) => `account/${number}`);
const pairs = [0, 1, 2, 3, 4].map((number) => [`left/${number}`, `right/${number}`] as const);
const bursts = 8;
const burstBackups = 3;
/** The most transactions that a client runs in one burst. */
const burstTransactions = 12;
const mapPollMs = 25;

export class Backups {
  readonly #deps: WatchersDependencies;
  readonly #writes: PairWrite[] = [];
  readonly #finished: FinishedBackup[] = [];
  readonly #reached = new Set<string>();
  #operator: FeatureClient | undefined;
  #working: Promise<unknown> | undefined;
  #isStopped = false;
  #names: ReadonlyMap<string, string> = new Map();
  #requests = 0;

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
  }

  /** The rare situations that the backups got into. */
  get reached(): readonly string[] {
    return [...this.#reached];
  }

  start(): void {
    const { backupWriters } = this.#deps.plan;
    if (backupWriters === undefined) return;
    this.#names = placedNames(this.#deps, [...accounts, ...pairs.flat()]);
    this.#operator = new FeatureClient(this.#deps, 'backups');
    const writers = Array.from(
      { length: backupWriters },
      (_, at) => new FeatureClient(this.#deps, `writer ${at + 1}`),
    );
    this.#working = this.#work(this.#operator, writers);
  }

  async stop(): Promise<void> {
    const operator = this.#operator;
    if (operator === undefined) return;
    this.#isStopped = true;
    const finish = async (): Promise<void> => {
      await this.#working;
      while (!(await this.#backUp(operator))) await operator.pause(500);
    };
    await operator.finish(finish(), 'a backup is proven');
  }

  end(): readonly Violation[] {
    return this.#finished.flatMap((backup) => {
      const problem = backupProblem(backup, this.#writes);
      const place = { checker: 'backups-are-whole', bucket, key: '', attempts: [], atMs: backup.begunMs };
      return problem === undefined ? [] : { ...place, message: `a backup succeeded, but ${problem}` };
    });
  }

  async #work(operator: FeatureClient, writers: readonly FeatureClient[]): Promise<void> {
    const { plan, time, cluster } = this.#deps;
    const { random } = operator;
    const acts = plan.reconfiguration?.operators.flatMap((each) => each.acts) ?? [];
    const eventsMs = [random.between(0, 8_000), ...[...plan.faults, ...acts].map(({ atMs }) => atMs)];
    let startsMs = Array.from(
      { length: bursts },
      (_, at) => time.nowMs + (at === 0 ? 0 : random.pick(eventsMs) - random.between(0, 60)),
    );
    let mapVersion = cluster.maps.number;
    const running: Promise<unknown>[] = [];
    while (!this.#isStopped) {
      const isDue = startsMs.some((startMs) => startMs <= time.nowMs);
      if (isDue || (cluster.maps.number !== mapVersion && running.length < 2 * bursts))
        running.push(this.#burst(operator, writers));
      mapVersion = cluster.maps.number;
      startsMs = startsMs.filter((startMs) => startMs > time.nowMs);
      await operator.pause(
        Math.min(mapPollMs, ...startsMs.map((startMs) => Math.ceil(startMs - time.nowMs))),
      );
    }
    await Promise.all(running);
  }

  async #burst(operator: FeatureClient, writers: readonly FeatureClient[]): Promise<void> {
    let isOver = false;
    // A later transaction on the same keys can hide a torn one, so some bursts have only a few.
    const gapMsMax = operator.random.pick([2, 30, 300]);
    const writing = writers.map(async (writer) => {
      for (let left = burstTransactions; left > 0 && !isOver; left--) {
        await this.#write(writer);
        await writer.pause(writer.random.between(0, gapMsMax));
      }
    });
    for (let left = burstBackups; left > 0; left--) {
      await operator.pause(operator.random.between(0, 20));
      await this.#backUp(operator);
    }
    isOver = true;
    await Promise.all(writing);
  }

  /** Returns true if the backup is proven. */
  async #backUp(operator: FeatureClient): Promise<boolean> {
    const { time, cluster } = this.#deps;
    const [begunMs, mapVersion] = [time.nowMs, cluster.maps.number];
    const messages: ExportResponse[] = [];
    const request = ExportRequest.create({
      range: { bucket },
      wholeTransactions: true,
      reportTransactions: true,
    });
    const result = await operator.node.export(request, { timeoutMs: 30_000 }, (message) =>
      messages.push(message),
    );
    const last = messages.at(-1);
    const proof = last?.proof;
    operator.problem = result.kind === 'failed' ? result.message : proof?.reason;
    if (proof?.proven === false) this.#reached.add('an unproven backup');
    // The command also accepts a bucket without a proof if it has never had a transaction.
    if (last?.done !== true || !hasWholeTransactions(last, true)) return false;
    const isProven = proof?.proven === true;
    if (messages.some(({ corrections }) => corrections.length > 0))
      this.#reached.add('a backup with corrections');
    if (isProven && cluster.maps.number !== mapVersion) this.#reached.add('a proven backup across two maps');
    if (isProven && cluster.maps.isChanging) this.#reached.add('a proven backup in a membership change');
    const values = Object.fromEntries(
      Object.entries(exportedValues(messages)).map(([name, value]) => [name.replace(/#.*/, ''), value]),
    );
    if (Object.values(values).some((value) => value.endsWith('leased')))
      this.#reached.add('a backup with attached keys');
    this.#finished.push({
      begunMs,
      balances: accounts.map((name) => Number(values[name] ?? 0)),
      pairs: pairs.map(([left, right]) => [values[left], values[right]]),
    });
    return isProven;
  }

  async #write(writer: FeatureClient): Promise<void> {
    const { random } = writer;
    const kind = random.pick(['transfer', 'transfer', 'put', 'delete', 'lease'] as const);
    if (kind === 'lease') return await this.#attach(writer);
    if (kind !== 'transfer') return await this.#writePair(writer, kind);
    const from = random.pick(accounts);
    const to = random.pick(accounts.filter((name) => name !== from));
    const amount = random.between(1, 1_000_000);
    await writer.node.transact(this.#requestOf([add(from, -amount), add(to, amount)]), callOptions);
  }

  /** Attaches a pair to a new lease, which then expires or is revoked. */
  async #attach(writer: FeatureClient): Promise<void> {
    const { random } = writer;
    const key = keyIn(bucket, `lease/${random.below(3)}`);
    const expiry = { $case: 'ttl', value: { seconds: random.pick([1, 2]), nanos: 0 } } as const;
    const granted = await writer.node.put(
      PutRequest.create({ key, value: { data: Buffer.from('lease') }, expiry }),
      callOptions,
    );
    if (granted.kind === 'failed') return;
    await this.#writePair(writer, 'put', { key, revision: granted.response.revision ?? 0 });
    if (random.percent(30)) return;
    await writer.pause(random.between(0, 40));
    await writer.node.delete(DeleteRequest.create({ key }), callOptions);
  }

  async #writePair(
    writer: FeatureClient,
    kind: 'put' | 'delete',
    lease?: TransactRequest['lease'],
  ): Promise<void> {
    const { time } = this.#deps;
    const pair = writer.random.below(pairs.length);
    const value =
      kind === 'put' ? `w${this.#writes.length + 1}${lease === undefined ? '' : ' leased'}` : undefined;
    const write: PairWrite = {
      pair,
      value,
      isLeased: lease !== undefined,
      callMs: time.nowMs,
      outcome: { kind: 'unknown' },
    };
    this.#writes.push(write);
    const mutations = (pairs[pair] ?? []).map((name) =>
      value === undefined ? remove(name) : put(name, value),
    );
    const result = await writer.node.transact({ ...this.#requestOf(mutations), lease }, callOptions);
    if (result.kind === 'answered')
      write.outcome = result.response.applied ? { kind: 'applied', atMs: time.nowMs } : { kind: 'rejected' };
    else if (result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED)
      write.outcome = { kind: 'rejected' };
  }

  /** Two of three transactions may use the journal. */
  #requestOf(mutations: Mutation[]): TransactRequest {
    for (const { op } of mutations) {
      const name = new TextDecoder().decode(op?.value.key?.key);
      if (op !== undefined) op.value.key = keyIn(bucket, this.#names.get(name) ?? name);
    }
    return TransactRequest.create({
      mutations,
      ...(++this.#requests % 3 > 0 ? withGeneratedId : withId)(this.#requests),
    });
  }
}
