/** `npm run chaos` injects process, disk and network faults into a real cluster under load. See README.md and --help. */

import { runScript } from '../campaign/runner.ts';
import { CHAOS_HELP, planChaos } from './options.ts';

await runScript(CHAOS_HELP, planChaos);
