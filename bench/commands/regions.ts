/** `bench regions` checks the performance targets of multi-region clusters. README.md lists them. */

import { install } from '../real-clients/install.ts';
import * as measure from '../regions/measurements.ts';
import { type RegionRowName, type RegionsFlags, regionRowNames, withDefaults } from '../regions/options.ts';
import { localBytesPerPut, singleRegion } from '../regions/single-region.ts';
import { type Setup, Testbed } from '../regions/testbed.ts';
import { isMet, type Result, resultTable } from '../report/results.ts';
import { notify, type Session, say } from '../session.ts';

type Measurement = (testbed: Testbed, localBytes: number) => Promise<Result[]>;

const onTwoRegions: Readonly<Partial<Record<RegionRowName, Measurement>>> = {
  latency: measure.localLatency,
  'each-quorum': measure.eachQuorum,
  bytes: measure.steadyBytes,
  lag: measure.steadyLag,
  barrier: measure.idleBarrier,
  'slow-link': measure.slowLink,
  cut: measure.cut,
  memory: measure.memory,
};

/** Returns exit code 1 if a target is missed. */
export async function runRegions(session: Session, flags: RegionsFlags): Promise<number> {
  const options = withDefaults(flags);
  const installation = await install('go');
  if (installation.kind !== 'installed')
    throw new Error(`this benchmark uses the Go client; ${installation.advice}`);
  const results: Result[] = [];
  // Printing each result at once keeps it if a later measurement fails.
  for await (const measured of measureRows({ session, options, client: installation.command })) {
    notify(resultTable(measured));
    results.push(...measured);
  }
  say(`\n${resultTable(results)}`);
  say(`${results.filter(isMet).length} of ${results.length} targets met`);
  await session.keepResults('regions', { options, results });
  return results.every(isMet) ? 0 : 1;
}

/** Runs one cluster at a time, because even an idle one takes CPU time from the others. */
async function* measureRows(setup: Setup): AsyncGenerator<Result[]> {
  const rows = regionRowNames.filter((name) => setup.options.rows.includes(name));
  const countsBytes = rows.includes('bytes') || rows.includes('cut');
  const localBytes = countsBytes ? await localBytesPerPut(setup) : Number.NaN;
  if (rows.some((name) => name in onTwoRegions)) {
    await using testbed = await Testbed.start(setup, measure.twoRegions);
    for (const name of rows) {
      const measurement = onTwoRegions[name];
      if (measurement === undefined) continue;
      notify(`measuring ${name}`);
      yield await measurement(testbed, localBytes);
    }
  }
  if (rows.includes('linearizable')) {
    await using testbed = await Testbed.start(setup, measure.threeRegions);
    yield await measure.linearizable(testbed);
  }
  if (rows.includes('single-region')) yield await singleRegion(setup);
}
