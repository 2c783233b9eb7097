/**
 * `npm run survive -- NAME` puts a real cluster through a failure scenario and measures its guarantees. The exit code is 0 if they
 * all held, 1 if one was violated or a campaign failed, and 2 for a usage error.
 */

import { availableParallelism, loadavg } from 'node:os';
import { parseArgs } from 'node:util';
import { releases } from '../../tools/releases.ts';
import { removeDeadRuns } from '../chaos/run-directory.ts';
import { antiEntropy, hints } from './absence.ts';
import { busy } from './busy.ts';
import { type Campaign, figureTable } from './campaign.ts';
import { count } from './count.ts';
import { crash } from './crash.ts';
import { emptiedDisk } from './empty-disk.ts';
import { exact } from './exact.ts';
import { exportAndImport } from './export.ts';
import { grow, growResize, growUpgraded } from './grow.ts';
import { histories } from './histories.ts';
import { linearizable } from './linearizable.ts';
import { lock } from './lock.ts';
import { oneKey } from './one-key.ts';
import { partition } from './partition.ts';
import { regionCut } from './regions/region-cut.ts';
import { regionLoss } from './regions/region-loss.ts';
import { scan } from './scan.ts';
import { stopped } from './stopped.ts';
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
  linearizable,
  histories,
  lock,
  emptiedDisk,
  exact,
  busy,
  upgrade,
  grow,
  growResize,
  growUpgraded,
  exportAndImport,
  scan,
  watch,
  regionCut,
  regionLoss,
];

const usualNodes = 5;

const help = `npm run survive -- [NAME...] [options]     run the named campaigns (default: all)

${campaigns.map(({ name, describes }) => `  ${name.padEnd(15)} ${describes}`).join('\n')}

  --seconds S    duration of the fault (or use --minutes M)
  --keys N       number of keys
  --rounds N     number of rounds
  --increments N number of increments (count)
  --clients N    number of clients (count, exact, linearizable, lock)
  --from VERSION the release to upgrade from: ${releases.join(' or ')} (default: all for upgrade, the newest for grow --upgrade)
  --nodes N      cluster size, from 3 to 9 (default: 5, or 3 for grow); nodes per region in region-* (default: 3)
  --engine KIND  lsm or btree (default: lsm)
  --seed N       random seed (default: 1)
`;

const code = await main();
// Exit explicitly, because gRPC connections to stopped nodes can keep retrying for a long time.
process.stdout.write('', () => process.exit(code));

async function main(): Promise<number> {
  let chosen: ReturnType<typeof choose>;
  try {
    chosen = choose(process.argv.slice(2));
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : error}\n\n${help}`);
    return 2;
  }
  if (chosen === undefined) {
    process.stdout.write(help);
    return 0;
  }
  // Clean up after campaigns that were killed.
  await removeDeadRuns();
  let broken = 0;
  for (const campaign of chosen.campaigns) {
    const startedMs = performance.now();
    const say = (line: string): void => {
      const seconds = ((performance.now() - startedMs) / 1000).toFixed(1).padStart(7);
      process.stdout.write(`${campaign.name} ${seconds} s  ${line}\n`);
    };
    say(campaign.describes);
    try {
      const figures = await campaign.run({
        nodes: usualNodes,
        ...campaign.defaults,
        ...chosen.sizes,
        ...chosen.common,
        say,
      });
      process.stdout.write(`\n${figureTable(campaign.name, figures)}\n`);
      if (!figures.every(({ kept }) => kept)) broken++;
    } catch (error) {
      broken++;
      say(`FAILED: ${error instanceof Error ? error.stack : error}`);
    }
    process.stdout.write(
      `load average of the last minute: ${loadavg()[0]?.toFixed(1)} on ${availableParallelism()} cores\n\n`,
    );
  }
  return broken === 0 ? 0 : 1;
}

/** Parses the command line. Returns `undefined` for --help, and throws on a usage error. */
function choose(args: readonly string[]) {
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: {
      seconds: { type: 'string' },
      minutes: { type: 'string' },
      keys: { type: 'string' },
      rounds: { type: 'string' },
      increments: { type: 'string' },
      clients: { type: 'string' },
      nodes: { type: 'string' },
      from: { type: 'string' },
      resize: { type: 'boolean', default: false },
      upgrade: { type: 'boolean', default: false },
      engine: { type: 'string', default: 'lsm' },
      seed: { type: 'string', default: '1' },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (values.help) return undefined;
  if (values.engine !== 'lsm' && values.engine !== 'btree') throw new Error('--engine must be lsm or btree');
  if (values.resize && values.upgrade) throw new Error('--resize and --upgrade cannot be combined');
  const from = releases.find((release) => release === values.from);
  if (values.from !== from) throw new Error(`--from must be ${releases.join(' or ')}`);
  const variant = values.resize ? ' --resize' : values.upgrade ? ' --upgrade' : '';
  const named = positionals.map((positional) => {
    const name = `${positional}${variant}`;
    const campaign = campaigns.find((known) => known.name === name);
    if (campaign === undefined)
      throw new Error(
        `unknown campaign ${name}; choose from ${campaigns.map((known) => known.name).join(', ')}`,
      );
    return campaign;
  });
  const seconds =
    values.minutes === undefined
      ? number('seconds', values.seconds)
      : 60 * (number('minutes', values.minutes) ?? 0);
  const keys = number('keys', values.keys);
  const rounds = number('rounds', values.rounds);
  const increments = number('increments', values.increments);
  const clients = number('clients', values.clients);
  const nodes = number('nodes', values.nodes);
  return {
    campaigns: named.length === 0 ? campaigns : named,
    sizes: {
      ...(seconds !== undefined && { seconds }),
      ...(keys !== undefined && { keys }),
      ...(rounds !== undefined && { rounds }),
      ...(increments !== undefined && { increments }),
      ...(clients !== undefined && { clients }),
      ...(nodes !== undefined && { nodes }),
    },
    common: {
      engine: values.engine,
      ...(from !== undefined && { from }),
      seed: number('seed', values.seed) ?? 1,
    } as const,
  };
}

function number(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const value = Number(text);
  if (text.trim() === '' || !Number.isFinite(value) || value <= 0)
    throw new Error(`--${flag} ${text}: must be a positive number`);
  return value;
}
