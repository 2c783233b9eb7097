/** `npm run crash` runs the full-size crash tests, which take minutes. The test suite runs smaller versions of them. */

import { parseArgs } from 'node:util';
import { named, oneOf, runScript, whole } from '../campaign/runner.ts';
import { flipRounds } from './flip-rounds.ts';
import { killRounds } from './kill-rounds.ts';

const help = 'npm run crash -- [kill] [flip] [--engine lsm,btree] [--rounds 20] [--flips 200] [--seed 1]\n';

await runScript(help, async (args) => {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      engine: { type: 'string', default: 'lsm,btree' },
      rounds: { type: 'string', default: '20' },
      flips: { type: 'string', default: '200' },
      seed: { type: 'string', default: '1' },
    },
  });
  const all = [killRounds(300), flipRounds({ flips: whole('--flips', values.flips, 1), batchMax: 8 })];
  const campaigns = positionals.length === 0 ? all : positionals.map((name) => named('campaign', name, all));
  const engines = values.engine.split(',').map((text) => oneOf('--engine', text, ['lsm', 'btree']));
  const sizes = { rounds: whole('--rounds', values.rounds, 1), seed: whole('--seed', values.seed, 1) };
  return {
    runs: engines.flatMap((engine) =>
      campaigns.map((campaign) => ({ campaign, sizes: { ...sizes, engine } })),
    ),
  };
});
