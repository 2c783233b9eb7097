/** The node's side of `slow` in `kindred dev`. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { OpenEngine } from '../storage/engine.ts';
import { openEngine } from '../storage/engines/open-engine.ts';

/** The IPC message that sets how much longer each of a node's synced writes takes. */
export interface DiskMessage {
  readonly syncDelayMs: number;
}

/** Opens an engine whose synced writes the parent process can slow down. */
export const openSlowableEngine: OpenEngine = async (options) => {
  let delayMs = 0;
  process.on('message', (message: Partial<DiskMessage>) => {
    delayMs = message.syncDelayMs ?? delayMs;
  });
  const engine = await openEngine(options);
  const write = engine.write.bind(engine);
  engine.write = (operations, { sync }): Promise<void> =>
    sync && delayMs > 0
      ? sleep(delayMs).then(() => write(operations, { sync }))
      : write(operations, { sync });
  return engine;
};
