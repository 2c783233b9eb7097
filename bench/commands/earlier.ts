/** `bench earlier` compares gets and puts in this checkout with earlier commits, through the Go client. */

import { type UniformLoad, uniformJob } from '../real-clients/load-program.ts';
import { kindredSide, type Side } from '../real-clients/sides.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';

export interface EarlierOptions {
  readonly commits: readonly string[];
  readonly rounds: number;
  readonly seconds: number;
}

const [keys, bucket] = [10_000, 'lww'];
const loads: Readonly<
  Record<string, Omit<UniformLoad, 'bucket' | 'seconds'> & { readonly callers: number }>
> = {
  gets: { keys, putPercent: 0, callers: 64 },
  puts: { keys, putPercent: 100, callers: 64 },
  'gets of one key from 1,000 callers': { keys: 1, putPercent: 0, callers: 1_000 },
};
/** The length of the unmeasured load before each kind of call, as a share of the measured rounds. */
const warmUpShare = 1 / 2;
const tolerance = 0.05;

/** Returns exit code 1 if a call failed, or if a load is more than 5% slower or more expensive. Throws if a commit is unknown. */
export async function runEarlier(session: Session, options: EarlierOptions): Promise<number> {
  const card = new Scorecard();
  await compareWithEarlier(session, card, options);
  return await card.conclude(session, 'earlier', options);
}

export async function compareWithEarlier(
  session: Session,
  card: Scorecard,
  { commits, rounds, seconds }: EarlierOptions,
): Promise<void> {
  using stack = new DisposableStack();
  const sides: Side[] = [];
  for (const commit of [undefined, ...commits])
    sides.push(stack.use(await kindredSide(session, { keys, buckets: [bucket], commit })));
  for (const [name, { callers, ...load }] of Object.entries(loads)) {
    notify(name);
    const run = ({ program }: Side, length: number) =>
      program.run({ ...uniformJob(session.directory, { ...load, bucket, seconds: length }), callers }, 1);
    await alternating(sides, 2, (side) => run(side, (warmUpShare * rounds * seconds) / 2));
    const [own, ...others] = await alternating(sides, rounds, (side) => run(side, seconds));
    for (const [at, other] of others.entries()) {
      const commit = sides[at + 1]?.name;
      const [rate, cpu] = [pairedRatioOf('perSecond', own, other), pairedRatioOf('serverMicros', own, other)];
      card.add(
        atLeast(`${name}: rate / ${commit}`, rate.value, 1 - tolerance, rate.detail),
        atMost(`${name}: CPU per call / ${commit}`, cpu.value, 1 + tolerance, cpu.detail),
      );
    }
    // An earlier commit's failures also count, because they make it look slower.
    card.expectNoErrors(name, [own ?? [], ...others].flat());
  }
}
