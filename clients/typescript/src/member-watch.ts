/**
 * Keeps the list of members current while the client has a watch or a lock. Such a client may make no other calls, so it would
 * otherwise lose its cluster when the nodes that it lists are replaced.
 */

import { KindredError } from './error.ts';
import { NodeState } from './gen/kindred/v1/topology.ts';
import { resumedStream, type StreamCalls } from './resumed-stream.ts';
import type { Routing } from './routing.ts';
import { pause } from './waiting.ts';

/** A short watch or lock doesn't justify another stream. */
const DELAY_MS = 1000;
const OUTAGE_PAUSE_MS = 1000;
const NOT_OFFERED_PAUSE_MS = 60_000;

type Calls = Pick<StreamCalls, 'endpoints' | 'attempts' | 'watchQueue'>;

export class MemberWatch {
  readonly #calls: Calls;
  readonly #routing: Routing;
  readonly #users = new Set<{ readonly bucket: string }>();
  #running: AbortController | undefined;

  constructor(calls: Calls, routing: Routing) {
    this.#calls = calls;
    this.#routing = routing;
  }

  /** Follows the members until the returned function is called. The client must have a permission in `bucket`. */
  follow(bucket: string): () => void {
    const user = { bucket };
    const timer = setTimeout(() => {
      this.#users.add(user);
      if (this.#running !== undefined || this.#routing.mode === 'round-robin') return;
      this.#running = new AbortController();
      void this.#run(AbortSignal.any([this.#running.signal, this.#calls.endpoints.closing]));
    }, DELAY_MS).unref();
    return () => {
      clearTimeout(timer);
      if (!this.#users.delete(user) || this.#users.size > 0) return;
      this.#running?.abort();
      this.#running = undefined;
    };
  }

  async #run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      let pauseMs = NOT_OFFERED_PAUSE_MS;
      try {
        if (await this.#learn([])) await this.#learnEachChange(signal);
      } catch (error) {
        // The watch or the lock reports any problem that matters to the caller.
        if (!(error instanceof KindredError)) throw error;
        if (['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'RESOURCE_EXHAUSTED'].includes(error.code))
          pauseMs = OUTAGE_PAUSE_MS;
      }
      await pause(pauseMs, signal);
    }
  }

  /** This stream has no heartbeats, so it is reopened every 30 seconds. That also refreshes the members' identities. */
  async #learnEachChange(signal: AbortSignal): Promise<void> {
    const messages = resumedStream(
      this.#calls,
      { signal },
      ({ topology }, call) => topology.watchTopology({}, call),
      { startQueue: this.#calls.watchQueue },
    );
    for await (const { topology } of messages) {
      const down = (topology?.nodes ?? []).filter(({ state }) => state !== NodeState.NODE_STATE_UP);
      if (!(await this.#learn(down.map(({ id }) => id)))) return;
    }
  }

  async #learn(down: readonly string[]): Promise<boolean> {
    const [user] = this.#users;
    return user !== undefined && (await this.#routing.learnMembers(user.bucket, down));
  }
}
