import { crc32 } from 'node:zlib';
import { type RememberedAttempt, RequestHistory } from '../../../src/core/causality/request-history.ts';

/** Returns a request history that keeps every entry in a Map. */
export function memoryHistory(nowMicros = (): number => 0): RequestHistory {
  const entries = new Map<string, readonly RememberedAttempt[]>();
  const find = (recordKey: Uint8Array, requestId: Uint8Array): readonly RememberedAttempt[] =>
    entries.get(`${recordKey} ${requestId}`) ?? [];
  const add = (recordKey: Uint8Array, requestId: Uint8Array, attempt: RememberedAttempt): void => {
    entries.set(`${recordKey} ${requestId}`, [...find(recordKey, requestId), attempt]);
  };
  return new RequestHistory({ add, find }, crc32, nowMicros);
}
