import type { OpenEngine } from '../../src/storage/engine.ts';
import { openLsmEngine } from '../../src/storage/engines/lsm/lsm.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';

/** Opens an LSM engine that stores all values in separate files. The files are small, so garbage collection runs constantly. */
export const openApart: OpenEngine = async (options) => {
  if (options.kind !== 'lsm') return openEngine(options);
  const engine = await openLsmEngine(options, { valueBytesMin: 0, fileBytesMax: 1_000 });
  engine.enableValueFiles?.();
  return engine;
};
