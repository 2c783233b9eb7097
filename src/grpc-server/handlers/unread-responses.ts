/** Answers that their clients have not taken yet. A full node gives up those of clients that have stopped reading. */

import { constants } from 'node:http2';
import { RenewedSet } from '../../core/renewed-map.ts';
import type { Env } from '../../env/env.ts';
import type { Admission } from '../admission.ts';
import type { CallStream } from '../incoming-call.ts';

export interface UnreadResponse {
  /** Monotonic milliseconds at which the client last took a whole message, or the answer was made. */
  readonly sinceMs: number;
  readonly stream: CallStream;
}

/** How often a full node looks for clients that do not take their answers. */
const checkMs = 1_000;

export class UnreadResponses {
  readonly #env: Env;
  readonly #admission: Admission;
  readonly #callMsMax: number;
  readonly #responses = new RenewedSet<UnreadResponse>();
  #isScheduled = false;

  /** `requestMsMax`: the longest time that any call may last. */
  constructor(
    { env, admission }: { readonly env: Env; readonly admission: Admission },
    { requestMsMax }: { readonly requestMsMax: number },
  ) {
    this.#env = env;
    this.#admission = admission;
    this.#callMsMax = requestMsMax;
    admission.onFull(() => this.#checkLater());
  }

  /** The answer is on its way to the client from now on. */
  add(response: UnreadResponse): void {
    this.#responses.add(response);
  }

  /** The client has taken the answer, or is gone. */
  delete(response: UnreadResponse): void {
    this.#responses.delete(response);
  }

  #checkLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.after(checkMs, () => {
      this.#isScheduled = false;
      this.#giveUpStalled();
    });
  }

  /** Resets the calls whose clients have taken nothing for the longest time that any call may last. */
  #giveUpStalled(): void {
    if (!this.#admission.tight) return;
    const beforeMs = this.#env.clock.monotonicMs() - this.#callMsMax;
    for (const { sinceMs, stream } of this.#responses) {
      if (Math.max(sinceMs, stream.movedMs ?? 0) < beforeMs) stream.close(constants.NGHTTP2_CANCEL);
    }
    this.#checkLater();
  }
}
