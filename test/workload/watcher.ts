/**
 * A client that watches a bucket for the whole run, and frequently disconnects and resumes through any node. It gets the initial
 * state either from the watch or by reading all keys. It occasionally stalls, rolls back to an earlier token, or starts over.
 *
 * A steady watcher behaves like the client libraries instead. It stays on its node until the stream fails or the node stops
 * responding, and then resumes on another node.
 */

import type { Env } from '../../src/env/env.ts';
import { GetRequest, type GetResponse } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, ReadOptions } from '../../src/gen/kindred/v1/types.ts';
import type { WatchRequest, WatchResponse } from '../../src/gen/kindred/v1/watch.ts';
import type { SeenVersion } from '../checkers/history.ts';
import { type ToldState, WatchedKeys, type WatcherMemory } from '../checkers/watch-tells-all.ts';
import type { WatchTimes } from '../checkers/watch-tells-in-time.ts';
import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { CallOptions, CallResult, ClientTransport } from './client-transport.ts';
import { type HistoryRecorder, seenVersion } from './history-recorder.ts';
import { keyFields, textOfKey } from './key-text.ts';

/** A period in which the client stops reading its stream. */
interface Sleep {
  readonly forMs: number;
  /** Called with the number of messages that were queued. */
  readonly awoke: (waiting: number) => void;
}

export interface WatchOptions extends CallOptions {
  readonly sleep?: Sleep | undefined;
  /** If set, the client probes the node, and cancels the call when the node is silent or this function returns false. */
  readonly isWanted?: (() => boolean) | undefined;
}

export interface WatchingTransport extends Pick<ClientTransport, 'get'> {
  watch(
    request: WatchRequest,
    options: WatchOptions,
    onMessage: (message: WatchResponse) => void,
  ): Promise<CallResult<undefined>>;
}

export interface WatcherDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly random: SeededRandom;
  readonly recorder: Pick<HistoryRecorder, 'open'>;
  /** One per member, updated as the membership changes. */
  readonly transports: readonly WatchingTransport[];
  /** Returns the latest time that any node may have assumed so far. */
  readonly latestMicros: () => number;
}

export interface WatcherOptions {
  readonly name: string;
  readonly bucket: string;
  readonly isCurrentWanted: boolean;
  /** The keys to check. */
  readonly keys: readonly KeyName[];
  /** Set for a watcher that shares its node with others. It watches only part of the bucket, and never rolls back or starts over. */
  readonly shared?:
    | { readonly target: WatchRequest['target']; readonly isWatched: (key: string) => boolean }
    | undefined;
}

const noBytes = new Uint8Array(0);
const readTimeoutMs = 1_000;
/** Longer than any run. */
const steadyTimeoutMs = 3_600_000;
const sleepPercent = 15;
/** Kept low, because old tokens expose more bugs. */
const storeAgainPercent = 10;
const goBackPercent = 10;
const forgetPercent = 8;
/** Watchers that share a node all move to the next one after this long. A few calls go elsewhere, to mix their tokens. */
const sharedNodeMs = 9_000;
const sharedNodePercent = 85;

export class Watcher {
  readonly name: string;
  readonly watched: WatchedKeys;
  gaps = 0;
  changes = 0;
  readonly #deps: WatcherDependencies;
  readonly #options: WatcherOptions;
  readonly #keys: ReadonlySet<string>;
  #token: Uint8Array = noBytes;
  #isStopped = false;
  #isUnderWay = false;
  /** A generation number that invalidates reads started before the latest gap or sync. */
  #reading = 0;
  /** True once the watcher has received or read the initial state. */
  #isComplete = false;
  /** Set while the watcher is steady. */
  #times: WatchTimes | undefined;
  #stored: { readonly token: Uint8Array; readonly memory: WatcherMemory } | undefined;

  constructor(dependencies: WatcherDependencies, options: WatcherOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.name = options.name;
    this.watched = new WatchedKeys(options.name, dependencies.latestMicros);
    this.#keys = new Set(options.keys.map(({ key }) => key));
  }

  get isUnderWay(): boolean {
    return this.#isUnderWay;
  }

  /** Runs until `stop`, and can be called again. If `isLast`, the watcher no longer discards its state. */
  async run(isLast = false): Promise<void> {
    const { random, transports, env } = this.#deps;
    this.#isStopped = false;
    this.#isUnderWay = true;
    const { shared } = this.#options;
    if (isLast && random.percent(50)) this.#goBack();
    while (!this.#isStopped) {
      if (!isLast && shared === undefined) this.#lapse();
      const sleep = !isLast && random.percent(sleepPercent) ? this.#drawSleep() : undefined;
      const timeoutMs = (sleep?.forMs ?? 0) + random.pick([200, 2_000, 6_000, 12_000]);
      const sharedNode = transports[Math.floor(env.clock.monotonicMs() / sharedNodeMs) % transports.length];
      const isShared = shared !== undefined && sharedNode !== undefined && random.percent(sharedNodePercent);
      await (isShared ? sharedNode : random.pick(transports)).watch(
        this.#request,
        { timeoutMs, sleep },
        (message) => this.#hear(message),
      );
      await new Promise<void>((resolve) => env.timers.after(random.between(1, 400), resolve));
    }
    this.#isUnderWay = false;
  }

  /** Runs as a steady watcher until `stop`, starting with the member at index `first`. */
  async runSteadily(times: WatchTimes, first: number): Promise<void> {
    const { random, transports, env } = this.#deps;
    const options = { timeoutMs: steadyTimeoutMs, isWanted: () => !this.#isStopped };
    this.#isUnderWay = true;
    this.#times = times;
    times.awaitsSync(env.clock.monotonicMs());
    /** The nodes that were tried since the last message. */
    let tried: WatchingTransport[] = [];
    let next = transports[first % transports.length] as WatchingTransport;
    while (!this.#isStopped) {
      const transport = next;
      tried.push(transport);
      await transport.watch(this.#request, options, (message) => {
        tried = [transport];
        this.#hear(message);
      });
      await new Promise<void>((resolve) => env.timers.after(random.between(20, 200), resolve));
      if (transports.every((each) => tried.includes(each))) tried = [];
      next = random.pick(transports.filter((each) => !tried.includes(each)));
    }
    this.#times = undefined;
    this.#isUnderWay = false;
  }

  stop(): void {
    this.#isStopped = true;
  }

  get #request(): WatchRequest {
    const { shared, bucket, isCurrentWanted } = this.#options;
    return {
      target: shared?.target ?? {
        $case: 'range',
        value: { bucket, prefix: noBytes, start: noBytes, end: noBytes },
      },
      resumeToken: this.#token,
      includeCurrent: isCurrentWanted,
      omitData: false,
    };
  }

  /** Randomly rolls back or resets the watcher between calls. */
  #lapse(): void {
    const { random } = this.#deps;
    if (this.#isComplete && (this.#stored === undefined || random.percent(storeAgainPercent)))
      this.#stored = { token: this.#token, memory: this.watched.memory };
    if (random.percent(goBackPercent)) this.#goBack();
    if (!random.percent(forgetPercent)) return;
    this.#token = noBytes;
    this.#resetHistory();
  }

  #goBack(): void {
    if (this.#stored === undefined) return;
    this.#reading++;
    this.#token = this.#stored.token;
    this.watched.restore(this.#stored.memory);
    this.#isComplete = true;
  }

  #resetHistory(): void {
    this.#reading++;
    this.#isComplete = false;
    this.watched.gap();
  }

  #drawSleep(): Sleep {
    const { random, env } = this.#deps;
    const awoke = (waiting: number): void =>
      this.watched.awoke(this.#options.bucket, waiting, env.clock.monotonicMs());
    return { forMs: random.between(1_000, 5_000), awoke };
  }

  /** Describes how the watcher's view differs from the stored state, or returns `undefined` if they match. */
  difference(heldOf: (key: KeyName) => readonly SeenVersion[]): { key: KeyName; text: string } | undefined {
    const { keys, name } = this.#options;
    if (!this.#isComplete && keys[0] !== undefined)
      return { key: keys[0], text: `${name} has not received the initial state` };
    for (const key of keys) {
      const text = this.watched.difference(key, heldOf(key));
      if (text !== undefined) return { key, text };
    }
    return undefined;
  }

  #hear({ changes, gap, synced, resumeToken }: WatchResponse): void {
    const nowMs = this.#deps.env.clock.monotonicMs();
    if (gap) {
      this.#times?.awaitsSync(nowMs);
      this.gaps++;
      this.#resetHistory();
    }
    for (const { key: wireKey, state } of changes) {
      const key = {
        bucket: this.#options.bucket,
        key: wireKey === undefined ? '' : textOfKey(wireKey),
      };
      if (this.#options.shared?.isWatched(key.key) === false) this.watched.unwatched(key, nowMs);
      if (state === undefined || !this.#keys.has(key.key)) continue;
      this.changes++;
      const told = this.#toldState(key, state);
      this.watched.told(key, told, nowMs);
      this.#times?.told(key.key, told, nowMs);
    }
    if (synced) this.watched.synced(this.#options.bucket, nowMs);
    if (synced) this.#times?.synced(nowMs);
    if (synced && this.#options.isCurrentWanted) this.#isComplete = true;
    else if (synced) void this.#readAll(++this.#reading);
    this.#token = resumeToken;
  }

  async #readAll(reading: number): Promise<void> {
    for (const key of this.#options.keys) {
      const state = await this.#read(key, reading);
      if (state === undefined) return;
      this.watched.read(key, state);
    }
    if (reading === this.#reading) this.#isComplete = true;
  }

  async #read(key: KeyName, reading: number): Promise<ToldState | undefined> {
    const { random, transports, env } = this.#deps;
    const consistency = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
    const options = ReadOptions.create({ strength: { $case: 'consistency', value: consistency } });
    const request = GetRequest.create({
      key: { bucket: key.bucket, ...keyFields(key.key) },
      options,
    });
    while (reading === this.#reading) {
      const result = await random.pick(transports).get(request, { timeoutMs: readTimeoutMs });
      if (reading !== this.#reading) return undefined;
      if (result.kind === 'answered') return this.#toldState(key, result.response);
      await new Promise<void>((resolve) => env.timers.after(100, resolve));
    }
    return undefined;
  }

  #toldState(key: KeyName, { versions, context }: GetResponse): ToldState {
    return {
      versions: versions.filter(({ body }) => body?.$case !== 'merged').map(seenVersion),
      context: this.#deps.recorder.open(key, context).seen,
    };
  }
}
