/**
 * Tunes V8's garbage collector for processes that serve requests. These flags affect only performance.
 *
 * - Count buffers toward the heap limit. By default, every 64 MB of buffers triggers a full collection, although the next minor
 *   collection would free nearly all of them. With 10 KiB writes, that is ten full collections per second.
 * - Disable pretenuring. Because the record cache retains records, V8 would allocate all decoded records in the old generation.
 *   Every request would leave garbage there, which keeps young objects alive (nepotism: see `core/renewed-map.ts`). Minor
 *   collections would take ten times as long, and full collections would be more frequent.
 */

import { setFlagsFromString } from 'node:v8';

/** The Node version whose V8 has these flags. V8 prints a warning for an unknown flag. */
const nodeMajor = '24';

/** Call this before the first request, because the flags don't affect code that is already compiled. */
export function tuneGarbageCollection(nodeVersion: string = process.versions.node): void {
  if (nodeVersion.split('.')[0] !== nodeMajor) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--no-allocation-site-pretenuring');
}
