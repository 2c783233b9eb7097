import type { OpenEngine } from '../../src/storage/engine.ts';
import { openLsmEngine } from '../../src/storage/engines/lsm/lsm.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';

/** An LSM with all values in files of their own. These are so small that they are collected all the time. */
export const openApart: OpenEngine = async (options) => {
  if (options.kind !== 'lsm') return openEngine(options);
  const engine = await openLsmEngine(options, { valueBytesMin: 0, fileBytesMax: 1_000 });
  engine.keepLargeValuesApart?.();
  return engine;
};
