/** The reads that decide whether a write may be sent. If they fail, nothing has been written. */

import { type GetResponse, GetResponse_State } from '../gen/kindred/v1/kv_pb.ts';
import type { LinkedKey } from '../shell/links.ts';
import { notApplied } from './attempts.ts';
import { keyValue } from './clients.ts';
import { failureOf } from './failure.ts';
import { keyMessage } from './keys.ts';
import { writeTimeoutMs as timeoutMs } from './queries.ts';

export function readBeforeWrite(address: LinkedKey): Promise<GetResponse> {
  const request = { key: keyMessage(address), options: { omitData: true } };
  return keyValue.get(request, { timeoutMs }).catch((error: unknown) => {
    throw notApplied(failureOf(error).message);
  });
}

/**
 * Call this before a write that keeps the key's expiration time. If that time has passed, the write would succeed and its value
 * would vanish. Only the cluster can tell, because the browser's clock may be wrong.
 */
export async function requireValue(address: LinkedKey): Promise<void> {
  if ((await readBeforeWrite(address)).state === GetResponse_State.ABSENT)
    throw notApplied('the key has expired or was deleted while you were editing it');
}
