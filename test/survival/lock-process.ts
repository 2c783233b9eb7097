/** A client of the `lock` campaign that acquires the lock repeatedly. Usage: `lock-process.ts BUCKET TTL_MS ENDPOINT...`. */

import { once } from 'node:events';
import { Client, KindredError } from '../../clients/typescript/src/index.ts';

/** The parent responds to every message. */
export type LockMessage =
  | { readonly kind: 'ready' }
  | { readonly kind: 'failed'; readonly why: string }
  /** `write` targets the protected resource without checking the lock, like a holder that was paused right after its check. */
  | { readonly kind: 'taken' | 'write'; readonly token: number };

const [bucket = '', ttlMs, ...endpoints] = process.argv.slice(2);
const client = new Client(endpoints);
process.once('disconnect', () => process.exit());
for (;;) {
  await notify({ kind: 'ready' });
  try {
    await using held = await client.lock(bucket, 'lock', { ttlMs: Number(ttlMs) });
    await notify({ kind: 'taken', token: held.token });
    await notify({ kind: 'write', token: held.token });
  } catch (error) {
    // On a busy machine, a response can take longer than the lock's TTL. The client then retries.
    if (!(error instanceof KindredError)) throw error;
    await notify({ kind: 'failed', why: error.message });
  }
}

async function notify(message: LockMessage): Promise<void> {
  const responded = once(process, 'message');
  process.send?.(message);
  await responded;
}
