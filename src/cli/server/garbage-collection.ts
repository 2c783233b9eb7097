/**
 * Settings of V8's garbage collector for processes that serve requests. They change speed, and nothing else.
 *
 * - V8 counts the bytes of buffers together with the heap. By default every 64 MB of buffers start a full collection, although the
 *   next small one would free nearly all of them. Under writes of 10 KiB that happened ten times a second.
 * - V8 allocates every object in the young generation. By default V8 notes which lines of code make objects that live long, and
 *   allocates their objects in the old generation at once. The lines that decode records are noted so, because the record cache
 *   keeps records. Every request then left garbage in the old generation, and small collections keep alive what such garbage refers
 *   to (nepotism: see `core/renewed-map.ts`). Small collections took ten times as long, and full ones came more often.
 */

import { setFlagsFromString } from 'node:v8';

/** The version of Node whose V8 has these flags. V8 prints a line on stderr for a flag that it does not know. */
const nodeMajor = '24';

/** Applies the settings to this process. Call it before the first request, because code that is compiled already does not change. */
export function tuneGarbageCollection(nodeVersion: string = process.versions.node): void {
  if (nodeVersion.split('.')[0] !== nodeMajor) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--no-allocation-site-pretenuring');
}
