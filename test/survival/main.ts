/** `npm run survive -- NAME` puts a real cluster through a failure scenario and measures its guarantees. */

import { parseArgs } from 'node:util';
import { previousRelease, releases } from '../../tools/releases.ts';
import type { Campaign } from '../campaign/campaign.ts';
import { named, oneOf, runScript } from '../campaign/runner.ts';
import { antiEntropy, hints } from './absence.ts';
import { busy } from './busy.ts';
import { count } from './count.ts';
import { crash } from './crash.ts';
import { emptiedDisk } from './empty-disk.ts';
import { endurance } from './endurance/endurance.ts';
import { exact } from './exact.ts';
import { exportAndImport } from './export.ts';
import { grow, growResize, growUpgraded } from './grow.ts';
import { histories } from './histories.ts';
import { increments } from './increments.ts';
import { linearizable } from './linearizable.ts';
import { lock } from './lock.ts';
import { machines, toShards } from './machines.ts';
import { oneKey } from './one-key.ts';
import { partition } from './partition.ts';
import { regionCut } from './regions/region-cut.ts';
import { regionLoss } from './regions/region-loss.ts';
import { scan } from './scan.ts';
import { stopped } from './stopped.ts';
import { transfers } from './transfers.ts';
import { underLoad } from './under-load.ts';
import { upgrade } from './upgrade.ts';
import { watch } from './watch.ts';

const campaigns: readonly Campaign[] = [
  crash,
  stopped,
  hints,
  antiEntropy,
  partition,
  oneKey,
  underLoad,
  count,
  increments,
  linearizable,
  histories,
  lock,
  transfers,
  emptiedDisk,
  exact,
  busy,
  upgrade,
  grow,
  growResize,
  growUpgraded,
  machines,
  toShards,
  exportAndImport,
  scan,
  watch,
  regionCut,
  regionLoss,
  endurance,
];

const help = `npm run survive -- [NAME...] [options]     run the named campaigns (default: all)

${campaigns.map(({ name, describes }) => `  ${name.padEnd(15)} ${describes}`).join('\n')}

  --seconds S    duration of the fault (or use --minutes M)
  --keys N       number of keys
  --rounds N     number of rounds
  --increments N number of increments (count, increments)
  --clients N    number of clients (count, exact, increments, linearizable, lock, machines, transfers)
  --from VERSION the release that founds the cluster in upgrade, which is first rolled to ${previousRelease} (default: ${previousRelease}, then 0.1.0)
  --nodes N      cluster size, from 3 to 9 (default: 5, or 3 for endurance, grow, increments, machines and to-shards); nodes per region in region-* (default: 3)
  --shards N     shards of each machine (upgrade, empty-disk, endurance; default: 1, or 2 for endurance)
  --engine KIND  lsm or btree (default: lsm)
  --seed N       random seed (default: 1)
`;

await runScript(help, async (args) => {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      seconds: { type: 'string' },
      minutes: { type: 'string' },
      keys: { type: 'string' },
      rounds: { type: 'string' },
      increments: { type: 'string' },
      clients: { type: 'string' },
      nodes: { type: 'string' },
      shards: { type: 'string' },
      from: { type: 'string' },
      resize: { type: 'boolean', default: false },
      upgrade: { type: 'boolean', default: false },
      engine: { type: 'string', default: 'lsm' },
      seed: { type: 'string', default: '1' },
    },
  });
  const { resize, upgrade: upgrades, engine, from, minutes, ...numbers } = values;
  if (resize && upgrades) throw new Error('--resize and --upgrade cannot be combined');
  const variant = resize ? ' --resize' : upgrades ? ' --upgrade' : '';
  const chosen = positionals.map((name) => named('campaign', `${name}${variant}`, campaigns));
  const sizes = {
    ...Object.fromEntries(Object.entries(numbers).map(([flag, text]) => [flag, positive(flag, text)])),
    ...(minutes !== undefined && { seconds: 60 * positive('minutes', minutes) }),
    ...(from !== undefined && { from: oneOf('--from', from, releases) }),
    engine: oneOf('--engine', engine, ['lsm', 'btree']),
  };
  const usual = campaigns.filter((campaign) => campaign !== endurance);
  return { runs: (chosen.length === 0 ? usual : chosen).map((campaign) => ({ campaign, sizes })) };
});

function positive(flag: string, text: string): number {
  const value = Number(text);
  if (!Number.isFinite(value) || value <= 0) throw new Error(`--${flag} ${text}: must be a positive number`);
  return value;
}
