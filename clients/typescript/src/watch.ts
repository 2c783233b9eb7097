import { checkOptions, shapes } from './check-options.ts';
import { InvalidArgument } from './error.ts';
import { prepared } from './failure.ts';
import {
  FoundKey,
  type KeyRange,
  type KeyState,
  keyStateOf,
  tokenBytes,
  tokenText,
  wireRange,
} from './found-key.ts';
import { GetResponse } from './gen/kindred/v1/kv.ts';
import type { WatchRequest, KeyChange as WireChange } from './gen/kindred/v1/watch.ts';
import { type ConsistencyLevel, type Key, wireKey, wireLevel } from './options.ts';
import { resumedStream, type StreamCalls, type StreamOptions } from './resumed-stream.ts';

/** Options for a watch. Without a key or a range, it covers the whole bucket or group. */
export interface WatchOptions extends KeyRange, StreamOptions {
  /** Watches only this key. Mutually exclusive with a range. */
  readonly key?: Key | undefined;
  /** The level of the reads that `synced` refers to. It matters only with regions. Default: the bucket's read level. */
  readonly consistency?: ConsistencyLevel | undefined;
  /** Delivers the current state of every key at the start and after each gap. Default: false. */
  readonly includeCurrent?: boolean | undefined;
  /**
   * Reports a key as absent as soon as it or its lease expires. This implies `includeCurrent`, and the watch reports a gap
   * whenever it reconnects. Default: false.
   */
  readonly reportExpiry?: boolean | undefined;
  /** Delivers each value without its `data` bytes. */
  readonly omitData?: boolean | undefined;
  /** Resumes an earlier watch of the same keys. Pass that watch's {@link Watch.resumeToken}. Default: start from now. */
  readonly resumeToken?: string | undefined;
}

/** A key has changed. */
export class KeyChange extends FoundKey {
  readonly kind = 'change';
  /**
   * The key's new state, including siblings, or `absent` if it was deleted. Intermediate states can be skipped, and a state can be
   * repeated.
   */
  readonly state: KeyState;
  /**
   * True if the state was resent because the watch switched to another replica. You may have already seen newer states of the key.
   */
  readonly replayed: boolean;

  constructor({ key, state = GetResponse.create(), replayed }: WireChange) {
    super(key);
    this.state = keyStateOf(state);
    this.replayed = replayed;
  }
}

/**
 * An event of a watch.
 *
 * - `change`: a key has changed.
 * - `gap`: the watch may have missed changes. With `includeCurrent`, the watch then redelivers every existing key. A key that
 *   isn't redelivered before `synced` no longer exists. Without `includeCurrent`, reread the keys after `synced`.
 * - `synced`: sent once when the watch has started, and once after each gap. If a write happened before this event and the watch
 *   didn't deliver it, every quorum read at the watch's level sees that write.
 */
export type WatchEvent = KeyChange | { readonly kind: 'gap' } | { readonly kind: 'synced' };

/**
 * A stream of changes, to be consumed with `for await`. To stop it, break out of the loop or abort the signal. If you iterate
 * again, the watch resumes from {@link resumeToken}. Throws KindredError.
 */
export class Watch implements AsyncIterable<WatchEvent> {
  readonly #calls: StreamCalls;
  readonly #options: StreamOptions;
  #request: WatchRequest;
  #completeUntil: Date | undefined;

  /** Use `Client.watch`. */
  constructor(calls: StreamCalls, bucket: string, options: WatchOptions) {
    checkOptions(options, shapes.watch, false);
    this.#calls = calls;
    this.#options = options;
    const { resumeToken, reportExpiry, includeCurrent = false, omitData = false } = options;
    this.#request = prepared(false, () => ({
      target: targetOf(bucket, options),
      resumeToken: tokenBytes(resumeToken),
      includeCurrent: reportExpiry || includeCurrent,
      reportExpiry,
      omitData,
      consistency: options.consistency && wireLevel('consistency', options.consistency),
    }));
  }

  /** A token that resumes the watch on any node, starting where your loop left off. The last few events may be repeated. */
  get resumeToken(): string {
    return tokenText(this.#request.resumeToken);
  }

  /**
   * The watch has delivered every write that any replica accepted between the start of the watch and this time. The value usually
   * lags the current time by 10 to 20 seconds. Undefined if not yet known.
   */
  get completeUntil(): Date | undefined {
    return this.#completeUntil;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent, void, undefined> {
    const messages = resumedStream(
      this.#calls,
      this.#options,
      ({ watch }, call) => watch.watch(this.#request, call),
      this.#calls.watchQueue,
    );
    for await (const { gap, changes, synced, resumeToken, completeUntil } of messages) {
      if (gap) yield { kind: 'gap' };
      for (const change of changes) yield new KeyChange(change);
      if (synced) yield { kind: 'synced' };
      this.#request = { ...this.#request, resumeToken };
      if (completeUntil !== undefined)
        this.#completeUntil = new Date(completeUntil.seconds * 1000 + completeUntil.nanos / 1e6);
    }
  }
}

function targetOf(bucket: string, { key, ...range }: WatchOptions): WatchRequest['target'] {
  if (key === undefined) return { $case: 'range', value: wireRange(bucket, range) };
  if (range.prefix !== undefined || range.start !== undefined || range.end !== undefined)
    throw new InvalidArgument('target', 'set a key or a range, not both');
  return { $case: 'key', value: wireKey(bucket, key) };
}
