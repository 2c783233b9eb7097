import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Runs a full garbage collection, which blocks the thread. */
export function collectGarbage(): void {
  // The flag adds `gc` only to contexts that are created after it is set.
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
}
