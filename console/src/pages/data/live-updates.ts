/** Follows the changes to a range of keys over one connection, across gaps, failures and bursts of writes. */

import { type Client, Code, ConnectError } from '@connectrpc/connect';
import type { KeyChange, WatchResponse, WatchService } from '../../gen/kindred/v1/watch_pb.ts';
import { rangeOf, type Scope } from './scope.ts';

export type LiveState = 'connecting' | 'live' | 'reconnecting' | 'throttled' | 'stopped';

export interface LiveListener {
  onChanges(changes: readonly KeyChange[]): void;
  /** Changes may have been missed, so the keys must be read again. */
  onStale(): void;
  onState(state: LiveState): void;
}

/** Above this rate, the page disconnects for a while and reads the listed keys again, which bounds its work. */
export const maxChangesPerSecond = 500;
const throttleMs = 5000;
/** The node sends a heartbeat every 10 seconds. */
const silenceMs = 25_000;
const permanentFailures = [Code.PermissionDenied, Code.Unauthenticated, Code.NotFound, Code.InvalidArgument];

export class LiveUpdates {
  readonly #scope: Scope;
  readonly #watch: Client<typeof WatchService>['watch'];
  readonly #listener: LiveListener;
  #resumeToken: Uint8Array = new Uint8Array();
  #isStale = true;
  #failures = 0;

  constructor(scope: Scope, watch: Client<typeof WatchService>['watch'], listener: LiveListener) {
    this.#scope = scope;
    this.#watch = watch;
    this.#listener = listener;
  }

  /** Runs until the signal aborts. A later call resumes where this one stopped. */
  async follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const state = await this.#stream(signal).catch((error: unknown) => this.#stateAfter(error));
      if (signal.aborted) return;
      this.#listener.onState(state);
      if (state !== 'reconnecting') this.#listener.onStale();
      if (state === 'stopped') return;
      const delayMs = state === 'throttled' ? throttleMs : Math.min(5000, 250 * 2 ** this.#failures++);
      await new Promise((resolve) => setTimeout(resolve, delayMs));
    }
  }

  async #stream(signal: AbortSignal): Promise<LiveState> {
    const connection = new AbortController();
    const range = rangeOf(this.#scope);
    const responses = this.#watch(
      { target: { case: 'range', value: range }, resumeToken: this.#resumeToken, omitData: true },
      { signal: AbortSignal.any([signal, connection.signal]) },
    );
    let silence = setTimeout(() => connection.abort(), silenceMs);
    let window = { start: Date.now(), changes: 0 };
    try {
      for await (const response of responses) {
        clearTimeout(silence);
        silence = setTimeout(() => connection.abort(), silenceMs);
        if (Date.now() - window.start > 1000) window = { start: Date.now(), changes: 0 };
        window.changes += response.changes.length;
        if (window.changes > maxChangesPerSecond) {
          this.#startOver();
          return 'throttled';
        }
        this.#receive(response);
      }
      return 'reconnecting';
    } finally {
      clearTimeout(silence);
      connection.abort();
    }
  }

  #receive({ changes, gap, synced, resumeToken }: WatchResponse): void {
    this.#failures = 0;
    this.#resumeToken = resumeToken;
    const current = changes.filter((change) => !change.replayed);
    if (current.length > 0) this.#listener.onChanges(current);
    if (gap) this.#isStale = true;
    // A replayed state may be older than the listed one, so read the keys instead of applying it.
    if ((synced && this.#isStale) || current.length < changes.length) this.#listener.onStale();
    if (synced) this.#isStale = false;
    this.#listener.onState(this.#isStale ? 'connecting' : 'live');
  }

  #stateAfter(error: unknown): LiveState {
    const { code } = ConnectError.from(error);
    if (code === Code.InvalidArgument && this.#resumeToken.length > 0) {
      this.#startOver();
      return 'reconnecting';
    }
    return permanentFailures.includes(code) ? 'stopped' : 'reconnecting';
  }

  #startOver(): void {
    this.#resumeToken = new Uint8Array();
    this.#isStale = true;
  }
}
