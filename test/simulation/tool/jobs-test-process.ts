/** A fake seed-process.ts for testing jobs.ts. Seed 5 kills the process, seed 7 hangs, and seed 9 fails. */

import { setImmediate } from 'node:timers/promises';
import { failedResult } from './failed-run.ts';
import type { SeedOrder } from './seed-process.ts';

if (process.argv[2] === 'wrong') {
  console.error('no broken version is called "wrong"');
  process.exit(1);
}

process.on('message', ({ seeds }: SeedOrder) => {
  if (seeds.length === 0) process.exit();
  void (async () => {
    for (const seed of seeds) {
      // Flush the earlier reports first.
      await setImmediate();
      if (seed === 5) process.kill(process.pid, 'SIGKILL');
      if (seed === 5 || seed === 7) for (;;);
      const { history: _history, violations, ...rest } = failedResult;
      process.send?.({ ...rest, seed, cpuMs: 1, violations: seed === 9 ? violations : [] });
    }
  })();
});
