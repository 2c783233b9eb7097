/** Gives each write a request ID, and reuses it when the user retries a write whose outcome is unknown. */

import { Code, ConnectError } from '@connectrpc/connect';
import { ErrorDetailSchema, WriteOutcome } from '../gen/kindred/v1/types_pb.ts';
import { failureOf } from './failure.ts';

/** Sends a write, and returns a sentence that describes the result. */
export type Write = (options: { requestId: Uint8Array; retry: boolean }) => Promise<string>;

export function notApplied(message: string): ConnectError {
  const detail = { desc: ErrorDetailSchema, value: { writeOutcome: WriteOutcome.NOT_APPLIED } };
  return new ConnectError(message, Code.FailedPrecondition, undefined, [detail]);
}

export class Attempts {
  #unknown: { inputs: readonly unknown[]; write: Write; requestId: Uint8Array } | undefined;

  /** If `inputs` are those of an attempt with an unknown outcome, sends that write again instead of preparing a new one. */
  async run(inputs: readonly unknown[], prepare: () => Write | Promise<Write>): Promise<string> {
    const earlier = this.#unknown?.inputs.every((input, index) => input === inputs[index])
      ? this.#unknown
      : undefined;
    const { write, requestId } = earlier ?? {
      write: await prepare(),
      requestId: crypto.getRandomValues(new Uint8Array(16)),
    };
    try {
      const result = await write({ requestId, retry: earlier !== undefined });
      this.#unknown = undefined;
      return result;
    } catch (error) {
      const { detail, message, code } = failureOf(error);
      // A rejected retry says nothing about the earlier attempt, so drop the detail that calls the write not applied.
      if (earlier !== undefined) throw new ConnectError(message, code);
      if (detail?.writeOutcome !== WriteOutcome.NOT_APPLIED) this.#unknown = { inputs, write, requestId };
      throw error;
    }
  }
}
