/** One client of the campaign `lock`, started as `lock-process.ts BUCKET TTL_MS ENDPOINT...`. It takes the lock again and again. */

import { once } from 'node:events';
import { Client, KindredError } from '../../clients/typescript/src/index.ts';

/** The parent answers each of them. */
export type LockMessage =
  | { readonly kind: 'ready' }
  | { readonly kind: 'failed'; readonly why: string }
  /** `write`: to what the lock protects. It is sent without a look at the lock, as by a holder that stood still just after its look. */
  | { readonly kind: 'taken' | 'write'; readonly token: number };

const [bucket = '', ttlMs, ...endpoints] = process.argv.slice(2);
const client = new Client(endpoints);
process.once('disconnect', () => process.exit());
for (;;) {
  await tell({ kind: 'ready' });
  try {
    await using held = await client.lock(bucket, 'lock', { ttlMs: Number(ttlMs) });
    await tell({ kind: 'taken', token: held.token });
    await tell({ kind: 'write', token: held.token });
  } catch (error) {
    // On a busy machine an answer may take longer than the lock lives. Then this client tries again.
    if (!(error instanceof KindredError)) throw error;
    await tell({ kind: 'failed', why: error.message });
  }
}

async function tell(message: LockMessage): Promise<void> {
  const responded = once(process, 'message');
  process.send?.(message);
  await responded;
}
