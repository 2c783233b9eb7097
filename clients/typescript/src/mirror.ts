/** A copy of a prefix in memory, which a watch keeps current. "Mirrors" in docs/reference/clients.md has the rules. */

import type { BucketEntry } from './bucket-types.ts';
import { type KindredError, ownError } from './error.ts';
import { prepared } from './failure.ts';
import type { WatchResponse } from './gen/kindred/v1/watch.ts';
import { type Key, keyBytes } from './options.ts';
import { type KeyState, versionsOf } from './results.ts';
import type { Value } from './value.ts';
import { type Deferred, deferred } from './waiting.ts';
import { KeyChange, type WatchOptions, type WatchStream } from './watch.ts';

/** Options for a mirror. Aborting `signal` closes the mirror. */
export interface MirrorOptions
  extends Pick<WatchOptions, 'consistency' | 'ungrouped' | 'signal' | 'timeoutMs'> {}

/** A key of a mirror has changed. `value` is undefined if the key is gone. An `error` event reports an unreadable value. */
export type MirrorEvent<T> =
  | ({ readonly kind: 'change' } & BucketEntry<T | undefined>)
  | { readonly kind: 'error'; readonly key: string; readonly error: KindredError };

/** What a mirror needs from its bucket. */
export interface MirrorSource<T> {
  watch(options: WatchOptions): WatchStream;
  /** Throws if the mirror can't hold this key. */
  check(change: KeyChange): Promise<void>;
  eventOf(key: string, state: KeyState): Promise<MirrorEvent<T>>;
}

/** A key's state. Maps hold it under the key's bytes as Latin-1 text, which sorts in byte order. */
interface Held<T> {
  readonly event: MirrorEvent<T>;
  readonly values: readonly Value[];
  /** The time of the latest version. It is infinite if the state can't be outdated, as in a linearizable bucket. */
  readonly writtenAtMicros: number;
  readonly expiresAtMs: number;
}

/** The new states of some keys. An absent key has none. */
type Step<T> = Map<string, Held<T> | undefined>;

const TICK_MS = 1000;
/** A key that is attached to a lock outlives the expiration time that the watch has sent, so a short interruption must not drop it. */
const EXPIRY_DELAY_MS = 5000;
/** If the cluster is still behind the mirror after this long, it has lost the write. */
const BEHIND_MS_MAX = 60_000;

/** Serves the keys under a prefix from memory. All readers share the values, so don't modify them. Close it when you are done. */
export class Mirror<T> {
  readonly #source: MirrorSource<T>;
  readonly #copy = new Map<string, Held<T>>();
  /** The copy that is being loaded, until the next `synced`. */
  #loading: Step<T> | undefined = new Map();
  /** The states that the cluster has reported, but that are older than those in the copy. */
  readonly #behind = new Map<string, { readonly held: Held<T>; readonly untilMs: number }>();
  #sorted: readonly BucketEntry<T>[] | undefined;
  #staleSince: Date | undefined;
  #error: unknown;
  readonly #listeners = new Set<(events: readonly MirrorEvent<T>[]) => void>();
  readonly #closed = new AbortController();
  readonly #loaded: Deferred<void> = deferred();

  private constructor(source: MirrorSource<T>) {
    this.#source = source;
  }

  /** Use `Bucket.mirror`. */
  static async load<T>(source: MirrorSource<T>, options: MirrorOptions): Promise<Mirror<T>> {
    const mirror = new Mirror(source);
    void mirror.#run(options);
    await mirror.#loaded.promise;
    return mirror;
  }

  /** When the mirror noticed that it may be missing changes. Undefined while it is current. */
  get staleSince(): Date | undefined {
    return this.#staleSince;
  }

  /** Returns a key's value, or undefined if the key is absent. Throws KindredError if the value is unreadable or the mirror has ended. */
  get(key: Key): T | undefined {
    if (this.#error !== undefined) throw this.#error;
    const event = this.#copy.get(nameOf(prepared(false, () => keyBytes(key, 'key'))))?.event;
    if (event?.kind === 'error') throw event.error;
    return event?.value;
  }

  /** Returns a snapshot of the readable entries, in the byte order of their keys. Throws KindredError if the mirror has ended. */
  entries(): BucketEntry<T>[] {
    if (this.#error !== undefined) throw this.#error;
    this.#sorted ??= [...this.#copy.keys()].sort().flatMap((name) => {
      const { event } = this.#copy.get(name) as Held<T>;
      return event.kind === 'change' ? [{ key: event.key, value: event.value as T }] : [];
    });
    return [...this.#sorted];
  }

  /** Calls `listener` after each group of changes has become visible. Returns a function that removes the listener. */
  onChange(listener: (events: readonly MirrorEvent<T>[]) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** Ends the watch. Later reads fail. */
  close(): void {
    this.#end(ownError('FAILED_PRECONDITION', 'the mirror is closed'));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async #run(options: MirrorOptions): Promise<void> {
    const timer = setInterval(() => this.#tick(), TICK_MS).unref();
    try {
      const watch = this.#source.watch({
        ...options,
        reportExpiry: true,
        signal: AbortSignal.any([this.#closed.signal, ...(options.signal ? [options.signal] : [])]),
        onConnectionChange: (error) => {
          if (error !== undefined) this.#staleSince ??= new Date();
        },
      });
      for (;;) {
        for await (const message of watch.messages()) {
          if (message.changes.some(({ replayed }) => replayed)) break;
          await this.#receive(message);
        }
        this.#reload();
        watch.forgetPosition();
      }
    } catch (error) {
      this.#end(error);
    } finally {
      clearInterval(timer);
    }
  }

  #end(error: unknown): void {
    this.#error ??= error;
    this.#staleSince ??= new Date();
    this.#closed.abort();
    this.#loaded.reject(error);
  }

  #reload(): void {
    this.#staleSince ??= new Date();
    this.#loading = new Map();
  }

  async #receive({ gap, changes, synced, catchingUp }: WatchResponse): Promise<void> {
    if (gap) this.#reload();
    const loading = this.#loading;
    const step: Step<T> = loading ?? new Map();
    for (const wire of changes) {
      const change = new KeyChange(wire);
      await this.#source.check(change);
      step.set(nameOf(change.key), await this.#heldOf(change));
    }
    if (this.#error !== undefined || (loading !== undefined && !synced)) return;
    if (loading !== undefined) for (const name of this.#copy.keys()) step.set(name, step.get(name));
    for (const [name, held] of step) {
      const behind = this.#behind.get(name);
      if (loading === undefined && behind === undefined) continue;
      this.#behind.delete(name);
      const own = this.#copy.get(name);
      if (held === undefined || own === undefined || !isOlder(held, own)) continue;
      this.#behind.set(name, { held, untilMs: behind?.untilMs ?? performance.now() + BEHIND_MS_MAX });
      step.delete(name);
    }
    this.#loading = undefined;
    if (!catchingUp) this.#staleSince = undefined;
    this.#apply(step);
    this.#loaded.resolve();
  }

  async #heldOf({ text, state }: KeyChange): Promise<Held<T> | undefined> {
    const event = await this.#source.eventOf(text, state);
    if (event.kind === 'change' && event.value === undefined) return undefined;
    const versions = versionsOf(state);
    const live = versions.filter((version) => version.kind === 'value');
    const isOrdered = state.state === 'merged' || state.revision !== undefined;
    const never = Number.POSITIVE_INFINITY;
    const ends = live.map(({ expireTime }) => expireTime?.getTime() ?? never);
    return {
      event,
      values: live.map(({ value }) => value),
      writtenAtMicros: isOrdered ? never : Math.max(...versions.map((version) => version.writtenAtMicros)),
      expiresAtMs: ends.length === 0 ? never : Math.max(...ends),
    };
  }

  #tick(): void {
    const step: Step<T> = new Map();
    const nowMs = Date.now();
    if (this.#staleSince === undefined) {
      for (const [name, { held, untilMs }] of this.#behind)
        if (performance.now() >= untilMs || (this.#copy.get(name) as Held<T>).expiresAtMs <= nowMs)
          step.set(name, held);
    } else if (nowMs >= this.#staleSince.getTime() + EXPIRY_DELAY_MS) {
      for (const [name, { expiresAtMs }] of this.#copy) if (expiresAtMs <= nowMs) step.set(name, undefined);
    }
    for (const name of step.keys()) this.#behind.delete(name);
    this.#apply(step);
  }

  #apply(step: Step<T>): void {
    const events: MirrorEvent<T>[] = [];
    for (const [name, held] of step) {
      const before = this.#copy.get(name);
      if (held === undefined) {
        this.#copy.delete(name);
        if (before !== undefined) events.push({ kind: 'change', key: before.event.key, value: undefined });
      } else if (before !== undefined && hasSameValues(before, held)) {
        this.#copy.set(name, { ...held, event: before.event });
      } else {
        this.#copy.set(name, held);
        events.push(held.event);
      }
    }
    if (events.length === 0) return;
    this.#sorted = undefined;
    for (const listener of this.#listeners) {
      try {
        listener(events);
      } catch (error) {
        // As with an EventTarget, a listener's error is uncaught, and affects neither the mirror nor the other listeners.
        queueMicrotask(() => {
          throw error;
        });
      }
    }
  }
}

function nameOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString('latin1');
}

function isOlder(held: Held<unknown>, own: Held<unknown>): boolean {
  return Number.isFinite(own.writtenAtMicros) && held.writtenAtMicros < own.writtenAtMicros;
}

function hasSameValues({ values }: Held<unknown>, other: Held<unknown>): boolean {
  return (
    values.length === other.values.length &&
    values.every((value, at) => value.equals(other.values[at] as Value))
  );
}
