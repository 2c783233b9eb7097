/** The requests that join the queue of a lock and wait in it. */

import { type CompareOptions, type CompareResult, compareResultOf } from './condition.ts';
import { KindredError } from './error.ts';
import type { KeyCalls } from './key-calls.ts';
import { type Expiry, wireKey } from './options.ts';
import { requestIdOf } from './requests.ts';
import { resumedStream, type StreamCalls } from './resumed-stream.ts';

/** See `LeaseKey`. */
export interface LockQueue {
  put(waiterId: string, holder: string, options: CompareOptions & Expiry): Promise<CompareResult>;
  waitForTurn(waiterId: string, signal: AbortSignal, leave: boolean): Promise<boolean>;
}

export function lockQueue(calls: StreamCalls, keyCalls: KeyCalls, bucket: string, name: string): LockQueue {
  return {
    async put(waiterId, holder, options) {
      const requestId = requestIdOf(options);
      const build = () => ({
        ...calls.requests.compareAndSet(bucket, name, 'absent', holder, options, requestId),
        waiterId,
      });
      return keyCalls.run('put', bucket, name, requestId, options, build, (response, progress) =>
        compareResultOf(response, 'absent', progress),
      );
    },
    async waitForTurn(waiterId, signal, leave) {
      const request = { key: wireKey(bucket, name), waiterId, leave };
      const messages = resumedStream(calls, { signal }, ({ keyValue }, call) =>
        keyValue.waitForLock(request, call),
      );
      try {
        for await (const { ready } of messages) if (ready) return true;
      } catch (error) {
        // The next put reports any problem that lasts.
        if (!(error instanceof KindredError)) throw error;
      }
      return false;
    },
  };
}
