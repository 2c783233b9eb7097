/** `bench cassandra` compares gets and puts with Cassandra's, through the Go client of each store. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { uniformJob } from '../real-clients/load-program.ts';
import { kindredSide, type Side, sideOf } from '../real-clients/sides.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { atLeast } from '../report/results.ts';
import { alternating, type PairedRatio, pairedRatioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import { startCassandra } from '../targets/cluster-cassandra.ts';

export interface CassandraOptions {
  readonly rounds: number;
  readonly seconds: number;
}

export interface CassandraRow {
  readonly title: string;
  readonly callers: number;
  readonly cassandraPerSecond: number;
  /** The ratios of the default and the last-write-wins bucket. */
  readonly ratios: readonly PairedRatio[];
}

const keys = 20_000;
const buckets = ['default', 'lww'];
const workloads = [
  { title: 'Get', putPercent: 0 },
  { title: 'Put', putPercent: 100 },
];
const ratioMin = 2;
/** A store is warm once this many steps in a row have gained less than 3% on its best rate. */
const flatStepsMin = 3;
const gainMin = 1.03;

export async function runCassandra(session: Session, options: CassandraOptions): Promise<number> {
  const { directory } = session;
  const cluster = await session.own('cassandra', () => startCassandra(join(directory, 'cassandra')));
  using cassandra = await sideOf('Cassandra', 'cassandra', cluster);
  await fillCassandra(session, cassandra);
  // The JVM keeps compiling for minutes, so Cassandra needs longer steps to show a trend.
  await warmUp(session, cassandra, '', 40);
  using own = await kindredSide(session, { keys, buckets });
  for (const bucket of buckets) await warmUp(session, own, bucket, 4);

  const card = new Scorecard();
  const subjects = [{ side: cassandra, bucket: '' }, ...buckets.map((bucket) => ({ side: own, bucket }))];
  const rows: CassandraRow[] = [];
  for (const { title, putPercent } of workloads)
    for (const callers of [64, 1]) {
      const what = `${title}, ${callers} ${callers === 1 ? 'caller' : 'callers'}`;
      const runs = await alternating(subjects, options.rounds, ({ side, bucket }) => {
        const job = uniformJob(directory, { keys, bucket, seconds: options.seconds, putPercent });
        return side.program.run({ ...job, callers });
      });
      const [theirs = [], ...ours] = runs;
      const ratios = ours.map((run) => pairedRatioOf('perSecond', run, theirs));
      for (const [at, { value, detail }] of ratios.entries())
        card.add(atLeast(`${what}, ${buckets[at]}: rate / Cassandra`, value, ratioMin, detail));
      card.expectNoErrors(what, runs.flat());
      rows.push({ title, callers, cassandraPerSecond: median(theirs.map((run) => run.perSecond)), ratios });
    }
  card.figures = rows;
  return await card.conclude(session, 'cassandra', options);
}

/** Puts the keys in order, and starts over with more time until one job has stored them all. */
async function fillCassandra({ directory }: Session, { program }: Side): Promise<void> {
  const keysPath = join(directory, 'keys-in-order');
  writeFileSync(
    keysPath,
    Uint32Array.from({ length: keys }, (_, key) => key),
  );
  for (const seconds of [20, 40, 80, 160]) {
    const job = uniformJob(directory, { keys, bucket: '', seconds, putPercent: 100 });
    const { calls, failures } = await program.run({ ...job, keysPath });
    if (calls >= keys && failures === 0) return;
  }
  throw new Error(`Cassandra did not store ${whole(keys)} keys without an error`);
}

/** Sends gets and puts in steps of `seconds` until the rate stops rising. */
async function warmUp(session: Session, side: Side, bucket: string, seconds: number): Promise<void> {
  for (let best = 0, flatSteps = 0; flatSteps < flatStepsMin && !session.quick; ) {
    const { perSecond } = await side.program.run(uniformJob(session.directory, { keys, bucket, seconds }));
    notify(`warming up ${side.name}: ${whole(perSecond)} calls per second`);
    flatSteps = perSecond < best * gainMin ? flatSteps + 1 : 0;
    best = Math.max(best, perSecond);
  }
}
