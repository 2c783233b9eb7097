/** Compares how this checkout and an earlier commit serve linearizable keys while their leader fails or is overloaded. */

import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import type { Timeline } from '../real-clients/typescript/main.ts';
import { whole } from '../report/format.ts';
import { atMost, type Result } from '../report/results.ts';
import type { Scorecard } from '../report/scorecard.ts';
import { type Session, say } from '../session.ts';
import { Testbed, type TestbedOptions } from './testbed.ts';

export interface FailoverOptions extends Pick<TestbedOptions, 'warmUpSeconds' | 'lossPercent'> {
  readonly seconds: number;
  readonly commit: string;
}

/** A node looks for stalled peers only every 100 ms, and a client's delay between attempts is random. */
const pauseNoiseMs = 200;

export async function compareFailover(
  session: Session,
  card: Scorecard,
  options: FailoverOptions,
): Promise<void> {
  // Few callers run transactions, which would otherwise saturate a small machine.
  const operations = [
    'put',
    'put',
    'put',
    'check-and-put',
    'hold-lease',
    'hold-lease',
    'hold-lease',
    'hold-lease',
  ];
  for (const fault of ['kill', 'freeze', 'slow-disk'] as const) {
    const trial = { fault, operations, seconds: options.seconds, recoverySeconds: 1 };
    const [own, earlier] = await onNewClusters(session, fault, options, (testbed) => testbed.run(trial));
    const slowestMs = (run: Timeline): number => run.slowestMs ?? Number.NaN;
    card.add(
      atMost(`leader, ${fault}: failed calls`, own.failures, earlier.failures, own.firstError),
      atMost(
        `leader, ${fault}: slowest call in ms`,
        slowestMs(own),
        slowestMs(earlier) + pauseNoiseMs,
        `${slowestMs(earlier)} with the earlier nodes`,
      ),
      lostLeases(`leader, ${fault}`, own, earlier),
    );
  }
}

/** Both sides get the same calls, at twice the rate that the current build can sustain. */
export async function compareOverload(
  session: Session,
  card: Scorecard,
  options: FailoverOptions,
): Promise<void> {
  for (const operation of ['put', 'check-and-put']) {
    let perSecond = 0;
    const [own, earlier] = await onNewClusters(session, operation, options, async (testbed) => {
      const program = await testbed.program();
      const saturate = (seconds: number) =>
        program.run({ ...testbed.job([operation], seconds), callers: 64, pauseMs: 0 }, 1);
      await saturate(options.warmUpSeconds);
      const sustained = await saturate(2);
      perSecond ||= Math.round(2 * sustained.perSecond);
      const job = { ...testbed.job(['hold-lease'], options.seconds), perSecond, pacedOperation: operation };
      const run = await program.timeline(job);
      const metrics = await Promise.all(testbed.nodes.map((node) => node.metrics()));
      const ended = metrics.reduce((sum, samples) => sum + samples.sum('kindred_leads_ended_total'), 0);
      say(
        `        ${whole(perSecond)} calls per second: ${run.failures} failed, and ${ended} terms have ended since the start`,
      );
      return { ...run, failedPercent: Math.round((100 * run.failures) / (perSecond * options.seconds)) };
    });
    const what = `${operation} at twice the sustainable rate`;
    card.add(
      atMost(`${what}: percent failed`, own.failedPercent, earlier.failedPercent, own.firstError),
      lostLeases(what, own, earlier),
    );
  }
}

function lostLeases(what: string, own: Timeline, earlier: Timeline): Result {
  return atMost(
    `${what}: lost leases`,
    own.violations?.length ?? 0,
    earlier.violations?.length ?? 0,
    own.violations?.[0],
  );
}

/** In a new cluster, no earlier fault has moved the leaders. */
async function onNewClusters<Run>(
  session: Session,
  name: string,
  options: FailoverOptions,
  measure: (testbed: Testbed) => Promise<Run>,
): Promise<[own: Run, earlier: Run]> {
  const run = async (side: string, more: Partial<TestbedOptions> = {}): Promise<Run> => {
    const shared = { ...options, store: 'kindred', bucket: 'linearizable' } as const;
    try {
      using testbed = await Testbed.start(session, side, { ...shared, ...more });
      return await measure(testbed);
    } finally {
      await session.stop(side);
    }
  };
  const checkout = await checkoutOfRelease(await hashOf(options.commit));
  return [await run(`${name}-current`), await run(`${name}-earlier`, { checkout })];
}
