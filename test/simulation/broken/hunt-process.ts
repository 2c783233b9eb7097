/** The process that hunt.ts starts: `hunt-process.ts VERSION SEED,SEED... PROFILE`. An empty VERSION runs the unpatched source. */

import type { PlanProfile } from '../plan/seed-plan.ts';
import type { HuntLine } from './hunt.ts';
import { applyBrokenVersion } from './register.ts';

const [version = '', seedList = '', profile = ''] = process.argv.slice(2);
await hunt(version, seedList.split(',').map(Number));

async function hunt(name: string, seeds: readonly number[]): Promise<void> {
  const applied = name === '' ? undefined : applyBrokenVersion(name);
  const { runSeed } = await import('../simulation.ts');
  const { planOf } = await import('../plan/generate-plan.ts');
  const notLoaded = applied?.notLoaded() ?? [];
  // The simulation can't detect a patch in a file that it doesn't load.
  if (notLoaded.length > 0) throw new Error(`the simulation does not load ${notLoaded.join(', ')}`);
  for (const seed of seeds) {
    say({ begins: seed });
    const { violations, crash } = await runSeed(
      planOf(seed, profile === '' ? undefined : (profile as PlanProfile)),
    );
    if (violations.length === 0 && crash === undefined) continue;
    const checkers = new Set(violations.map(({ checker }) => checker));
    if (crash !== undefined) checkers.add('crash');
    const message = violations[0]?.message ?? crash ?? '';
    say({ sighted: { seed, checkers: [...checkers], message } });
    return;
  }
  say({ ended: true });
}

function say(line: HuntLine): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}
