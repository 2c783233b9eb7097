import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Runs a full garbage collection, which blocks the thread. */
export function collectGarbage(): void {
  // The flag adds `gc` only to contexts that are created after it is set.
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
}

/** The lowest total size of the buffers that `limitBufferGrowth` has seen since its last collection. */
let lowestBufferBytes = 0;

/** Runs a full garbage collection if the buffers, whether live or not, have grown by `bytesMax`. */
export function limitBufferGrowth(bytesMax: number): void {
  const bufferBytes = getHeapStatistics().external_memory;
  lowestBufferBytes = Math.min(lowestBufferBytes, bufferBytes);
  if (bufferBytes - lowestBufferBytes < bytesMax) return;
  collectGarbage();
  lowestBufferBytes = getHeapStatistics().external_memory;
}
