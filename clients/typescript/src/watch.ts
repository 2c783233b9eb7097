import { checkOptions, shapes } from './check-options.ts';
import { InvalidArgument, type KindredError } from './error.ts';
import { prepared } from './failure.ts';
import { FoundKey, type KeyRange, tokenBytes, tokenText, wireRange } from './found-key.ts';
import { GetResponse } from './gen/kindred/v1/kv.ts';
import type { WatchRequest, WatchResponse, KeyChange as WireChange } from './gen/kindred/v1/watch.ts';
import { type ConsistencyLevel, type Key, wireKey, wireLevel } from './options.ts';
import { dateOf, type KeyState, keyStateOf } from './results.ts';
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
   * Reports a key as absent as soon as it or its lease expires. This implies `includeCurrent`. If any key has an expiration
   * time, the watch reports a gap whenever it reconnects. Default: false.
   */
  readonly reportExpiry?: boolean | undefined;
  /** Delivers each value without its `data` bytes. */
  readonly omitData?: boolean | undefined;
  /** Resumes an earlier watch of the same keys. Pass that watch's {@link Watch.resumeToken}. Default: start from now. */
  readonly resumeToken?: string | undefined;
  /** Called with the error when the watch loses its node, and with undefined when it has reconnected. */
  readonly onConnectionChange?: ((error: KindredError | undefined) => void) | undefined;
}

/** A key has changed. */
export class KeyChange extends FoundKey {
  readonly kind = 'change';
  /**
   * The key's new state, including siblings, or `absent` if it was deleted. Intermediate states can be skipped, and a state can be
   * repeated.
   */
  readonly state: KeyState;
  /** True if the state was resent because the watch switched to another replica. You may have already seen it. */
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

/** The messages of a watch, across all of its calls. */
export class WatchStream {
  disconnectedSince: Date | undefined;
  completeUntil: Date | undefined;
  readonly #calls: StreamCalls;
  readonly #bucket: string;
  readonly #options: WatchOptions;
  #request: WatchRequest;
  #hasStarted = false;

  constructor(calls: StreamCalls, bucket: string, options: WatchOptions) {
    checkOptions(options, shapes.watch, false);
    this.#calls = calls;
    this.#bucket = bucket;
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

  get resumeToken(): string {
    return tokenText(this.#request.resumeToken);
  }

  /** Makes the next loop start from the current time. */
  forgetPosition(): void {
    this.#request = { ...this.#request, resumeToken: tokenBytes('') };
  }

  /** The position moves past a message only when the loop asks for the next one. */
  async *messages(): AsyncGenerator<WatchResponse, void, undefined> {
    const { signal, timeoutMs, onConnectionChange } = this.#options;
    const messages = resumedStream(
      this.#calls,
      { signal, timeoutMs: this.#hasStarted ? Number.POSITIVE_INFINITY : timeoutMs },
      ({ watch }, call) => watch.watch(this.#request, call),
      {
        startQueue: this.#calls.watchQueue,
        onInterrupted: (error) => {
          if (!this.#hasStarted || this.disconnectedSince !== undefined) return;
          this.disconnectedSince = new Date();
          onConnectionChange?.(error);
        },
      },
    );
    const stopFollowing = this.#calls.followMembers(this.#bucket);
    // The `finally` block doesn't run if the caller abandons the iterator.
    const aborted = signal && AbortSignal.any([signal]);
    aborted?.addEventListener('abort', stopFollowing, { once: true });
    try {
      for await (const message of messages) {
        this.#hasStarted = true;
        if (this.disconnectedSince !== undefined) {
          this.disconnectedSince = undefined;
          onConnectionChange?.(undefined);
        }
        yield message;
        this.#request = { ...this.#request, resumeToken: message.resumeToken };
        if (message.completeUntil !== undefined) this.completeUntil = dateOf(message.completeUntil);
      }
    } finally {
      aborted?.removeEventListener('abort', stopFollowing);
      stopFollowing();
    }
  }
}

/**
 * A stream of changes, to be consumed with `for await`. Once it has started, it reconnects until you break out of the loop or abort
 * the signal. If you iterate again, the watch resumes from {@link resumeToken}. Throws KindredError if a failure is permanent.
 */
export class Watch implements AsyncIterable<WatchEvent> {
  readonly #stream: WatchStream;

  /** Use `Client.watch`. */
  constructor(stream: WatchStream) {
    this.#stream = stream;
  }

  /** A token that resumes the watch on any node, starting where your loop left off. The last few events may be repeated. */
  get resumeToken(): string {
    return this.#stream.resumeToken;
  }

  /**
   * The watch has delivered every write that any replica accepted between the start of the watch and this time. The value usually
   * lags the current time by 10 to 20 seconds. Undefined if not yet known.
   */
  get completeUntil(): Date | undefined {
    return this.#stream.completeUntil;
  }

  /** When the watch noticed that it had lost its node. Undefined while it is connected. */
  get disconnectedSince(): Date | undefined {
    return this.#stream.disconnectedSince;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent, void, undefined> {
    for await (const { gap, changes, synced } of this.#stream.messages()) {
      if (gap) yield { kind: 'gap' };
      for (const change of changes) yield new KeyChange(change);
      if (synced) yield { kind: 'synced' };
    }
  }
}

function targetOf(bucket: string, { key, ...range }: WatchOptions): WatchRequest['target'] {
  if (key === undefined) return { $case: 'range', value: wireRange(bucket, range) };
  if (range.prefix !== undefined || range.start !== undefined || range.end !== undefined)
    throw new InvalidArgument('target', 'set a key or a range, not both');
  return { $case: 'key', value: wireKey(bucket, key) };
}
