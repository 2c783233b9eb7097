/**
 * Callers that may only read, and the owner of the buckets that they use. The owner writes a few keys before the faults. After that,
 * it only runs transactions on other keys, with request IDs that the readers use too.
 */

import { slotOf } from '../../src/core/linearizable/status-key.ts';
import { digest64 } from '../../src/env/xxhash.ts';
import {
  type Check,
  DeleteRequest,
  GetRequest,
  PutRequest,
  ScanRequest,
  ScanRequest_Content,
  TouchRequest,
  TransactRequest,
  UpdateRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, type Key } from '../../src/gen/kindred/v1/types.ts';
import { WatchRequest } from '../../src/gen/kindred/v1/watch.ts';
import type { Violation } from '../checkers/history.ts';
import { readersChangeNothing } from '../checkers/readers-change-nothing.ts';
import { check, withId } from '../support/transaction-parts.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { catalogBuckets } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, failedFor, keyIn } from './feature-client.ts';
import type { KeyName } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import { StateObserver, statusName } from './world/state-observer.ts';

const [{ name: plain }, { name: linearizable }] = catalogBuckets;
const fixedNames = ['lasting', 'expiring'];
const operations = 20;
const longTtl = { $case: 'ttl', value: { seconds: 86_400 } } as const;
const absent = { test: { $case: 'absent', value: true } } as const;

export class Readers {
  readonly keys: readonly KeyName[] = fixedNames.map((key) => ({ bucket: plain, key }));
  readonly #deps: WatchersDependencies;
  readonly #owner: FeatureClient;
  readonly #readers: readonly FeatureClient[];
  readonly #observer: StateObserver;
  readonly #hasTransactions: boolean;
  readonly #owned = new Set<string>();
  readonly #acceptedWrites: { method: string; atMs: number }[] = [];
  readonly #idConflicts: { caller: string; atMs: number }[] = [];
  #working: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  #ids = 0;

  constructor(dependencies: WatchersDependencies, count: number) {
    const { plan, cluster, time } = dependencies;
    this.#deps = dependencies;
    this.#owner = new FeatureClient(dependencies, 'owner');
    this.#readers = Array.from(
      { length: count },
      (_, index) => new FeatureClient(dependencies, `reader ${index + 1}`, 'reader'),
    );
    this.#observer = new StateObserver(cluster.disks, [plain, linearizable], () => time.nowMs);
    this.#hasTransactions = plan.transactors !== undefined;
  }

  /** Writes the keys that the readers read. A retry must not create a second version. */
  async prepare(): Promise<void> {
    const puts = [plain, linearizable].flatMap((bucket) =>
      fixedNames.map((name) => {
        const request = PutRequest.create({
          key: keyIn(bucket, name),
          value: { data: Buffer.from(name) },
          expiry: name === 'expiring' ? longTtl : undefined,
          ...(bucket === linearizable ? { condition: absent } : withId(++this.#ids)),
        });
        return this.#owner.insist((node) => node.put(request, callOptions));
      }),
    );
    // Only a writer may run a cluster's first transaction.
    const first = this.#hasTransactions ? this.#order(++this.#ids) : undefined;
    const ordered = first && this.#owner.insist((node) => node.transact(first, callOptions));
    await this.#owner.finish(Promise.all([...puts, ordered]), 'the owner has written its keys');
  }

  start(): void {
    this.#working = Promise.all(this.#readers.map((reader) => this.#work(reader)));
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#owner.finish(this.#working, 'all readers stop');
  }

  end(): readonly Violation[] {
    return readersChangeNothing({
      fixed: new Set(
        [plain, linearizable].flatMap((bucket) => fixedNames.map((name) => `${bucket}/${name}`)),
      ),
      owned: this.#owned,
      stored: this.#observer.stored,
      acceptedWrites: this.#acceptedWrites,
      idConflicts: this.#idConflicts,
    });
  }

  async #work(reader: FeatureClient): Promise<void> {
    const { random } = reader;
    for (let left = operations; left > 0 && !this.#isStopped; left--) {
      await reader.pause(random.between(0, 400));
      const kind = random.pick(['read', 'read', 'check', 'check', 'write', 'write', 'share'] as const);
      if (kind === 'read') await this.#read(reader);
      else if (kind === 'write') await this.#write(reader, ++this.#ids);
      else if (kind === 'share' && this.#hasTransactions) await this.#shareId(reader);
      else await this.#check(reader, random.percent(50) ? ++this.#ids : undefined);
    }
  }

  #read(reader: FeatureClient): Promise<unknown> {
    const { random, node } = reader;
    const key = this.#keyFor(reader);
    const range = { bucket: key.bucket };
    const ignore = (): void => {};
    switch (random.pick(['get', 'get', 'scan', 'watch', 'together', 'together'] as const)) {
      case 'get':
        return node.get(GetRequest.create({ key }), callOptions);
      case 'scan': {
        const content = ScanRequest_Content.CONTENT_VERSIONS;
        return node.scan(ScanRequest.create({ range, content }), callOptions, ignore);
      }
      case 'watch': {
        const request = WatchRequest.create({
          target: { $case: 'range', value: range },
          includeCurrent: true,
        });
        return node.watch(request, { timeoutMs: 300 }, ignore);
      }
      case 'together':
        return node.transactGet(
          { keys: [1, 2, 3].map(() => this.#keyFor(reader, linearizable)) },
          callOptions,
        );
    }
  }

  async #check(reader: FeatureClient, id: number | undefined): Promise<void> {
    const checks = [1, 2].map(
      (): Check => ({
        ...check('', reader.random.pick(['present', 'present', 'absent', 1] as const)),
        key: this.#keyFor(reader, linearizable),
      }),
    );
    const request = TransactRequest.create({ checks, ...(id !== undefined && withId(id)) });
    this.#noteConflict('reader', await reader.node.transact(request, callOptions));
  }

  async #write(reader: FeatureClient, id: number): Promise<void> {
    const { random, node } = reader;
    const named = { key: this.#keyFor(reader), ...withId(id) };
    const value = { data: Buffer.from('forbidden') };
    const changes = [{ change: { $case: 'count', value: '1' } } as const];
    const key = this.#keyFor(reader, linearizable);
    const mutations = [{ op: { $case: random.pick(['put', 'delete'] as const), value: { key, value } } }];
    const writes: Record<string, () => Promise<CallResult<unknown>>> = {
      Put: () => node.put(PutRequest.create({ ...named, value }), callOptions),
      Delete: () => node.delete(DeleteRequest.create(named), callOptions),
      Touch: () => node.touch(TouchRequest.create({ key: named.key, expiry: longTtl }), callOptions),
      Update: () => node.update(UpdateRequest.create({ ...named, changes }), callOptions),
      Transact: () => node.transact(TransactRequest.create({ mutations, ...withId(id) }), callOptions),
    };
    const [method, write] = random.pick(Object.entries(writes));
    if ((await write()).kind === 'answered')
      this.#acceptedWrites.push({ method, atMs: this.#deps.time.nowMs });
  }

  /** Uses one request ID as a reader, as the owner, and as a reader again. */
  async #shareId(reader: FeatureClient): Promise<void> {
    const id = ++this.#ids;
    await (reader.random.percent(70) ? this.#check(reader, id) : this.#write(reader, id));
    this.#noteConflict('owner', await this.#owner.node.transact(this.#order(id), callOptions));
    await this.#check(reader, id);
  }

  /** Returns a transaction of the owner, and notes which records it may write. */
  #order(id: number): TransactRequest {
    const { options } = withId(id);
    const name = `order-${id}`;
    this.#owned.add(`${linearizable}/${name}`);
    this.#owned.add(`${linearizable}/${statusName(slotOf(digest64(options.requestId)))}`);
    const value = { key: keyIn(linearizable, name), value: {} };
    return TransactRequest.create({ mutations: [{ op: { $case: 'put', value } }], options });
  }

  #noteConflict(caller: string, result: CallResult<unknown>): void {
    if (failedFor(result, ErrorReason.ERROR_REASON_REQUEST_ID_REUSED))
      this.#idConflicts.push({ caller, atMs: this.#deps.time.nowMs });
  }

  #keyFor({ random }: FeatureClient, bucket: string = random.pick([plain, linearizable])): Key {
    return keyIn(bucket, random.pick([...fixedNames, 'missing']));
  }
}
