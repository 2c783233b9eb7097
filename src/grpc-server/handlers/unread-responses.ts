/** Tracks responses that clients haven't read. When the node is near capacity, it resets the calls of stalled clients. */

import { constants } from 'node:http2';
import { RenewedSet } from '../../core/renewed-map.ts';
import type { Env } from '../../env/env.ts';
import type { Admission } from '../admission.ts';
import type { CallStream } from '../incoming-call.ts';

export interface UnreadResponse {
  /** The monotonic time at which the response was created or the client last read a whole message. */
  readonly sinceMs: number;
  readonly stream: CallStream;
}

/** How often to check for stalled clients while the node is at capacity. */
const checkMs = 1_000;

export class UnreadResponses {
  readonly #env: Env;
  readonly #admission: Admission;
  readonly #callMsMax: number;
  readonly #responses = new RenewedSet<UnreadResponse>();
  #isScheduled = false;

  constructor(
    { env, admission }: { readonly env: Env; readonly admission: Admission },
    { requestMsMax }: { readonly requestMsMax: number },
  ) {
    this.#env = env;
    this.#admission = admission;
    this.#callMsMax = requestMsMax;
    admission.onFull(() => this.#checkLater());
  }

  add(response: UnreadResponse): void {
    this.#responses.add(response);
  }

  delete(response: UnreadResponse): void {
    this.#responses.delete(response);
  }

  #checkLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.after(checkMs, () => {
      this.#isScheduled = false;
      this.#resetStalled();
    });
  }

  /** Resets each call whose client has read nothing for longer than the maximum call duration. */
  #resetStalled(): void {
    if (!this.#admission.tight) return;
    const beforeMs = this.#env.clock.monotonicMs() - this.#callMsMax;
    for (const { sinceMs, stream } of this.#responses) {
      if (Math.max(sinceMs, stream.movedMs ?? 0) < beforeMs) stream.close(constants.NGHTTP2_CANCEL);
    }
    this.#checkLater();
  }
}
