/** `bench listing` measures ordered scans and prefix deletes, and what the key index costs a put. */

import { type Caller, timeCall } from '../calls/call.ts';
import { openCaller } from '../calls/callers.ts';
import { measureTable, type TableOptions } from '../listing/table.ts';
import { keyName } from '../load/request-template.ts';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { storedValueBytes, uniformJob } from '../real-clients/load-program.ts';
import { kindredSide, type Side } from '../real-clients/sides.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, pairedRatioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startFilledKindred } from '../targets/filled-clusters.ts';

export const listingRowNames = ['table', 'sizes', 'new-keys'] as const;

export interface ListingOptions extends TableOptions {
  readonly rows: readonly (typeof listingRowNames)[number][];
  /** The two store sizes of the row `sizes`. */
  readonly sizes: readonly number[];
  readonly seconds: number;
}

interface Sized {
  readonly keys: number;
  readonly cluster: Cluster;
  readonly caller: Caller;
}

const rows = { table: measureTable, sizes: measureSizes, 'new-keys': measureNewKeys };
const pageKeys = 100;
/** The memory that a long scan may add to that of short ones, for example by filling the block cache. */
const growthMiBMax = 64;

/** Returns exit code 1 if a call failed or a target was missed. */
export async function runListing(session: Session, options: ListingOptions): Promise<number> {
  const card = new Scorecard();
  for (const row of options.rows) {
    await card.measure(row, () => rows[row](session, card, options));
    await session.stopAll();
  }
  return await card.conclude(session, 'listing', options);
}

async function measureSizes(session: Session, card: Scorecard, options: ListingOptions): Promise<void> {
  using stack = new DisposableStack();
  const { sizes, nodes, rounds } = options;
  const stores: Sized[] = [];
  for (const keys of [Math.max(...sizes), Math.min(...sizes)]) {
    const cluster = await session.own(`${keys} keys`, () =>
      startFilledKindred(session, { nodes, filled: ['default'], keys }),
    );
    stores.push({ keys, cluster, caller: stack.use(await openCaller('go', cluster)) });
  }
  for (const { cluster } of stores) await untilIdle(cluster, session.quick ? 1 : 120);
  const [large, small] = stores as [Sized, Sized];
  const prefix = keyName(storedValueBytes, 0).slice(0, -8);
  const list = ({ caller }: Sized, name: 'keys' | 'values', limit: number): Promise<number> =>
    timeCall(caller, { name, bucket: 'default', prefix, number: limit }, limit);
  for (const name of ['keys', 'values'] as const) {
    const page = async (store: Sized) => ({ pageMs: await list(store, name, pageKeys) });
    await alternating(stores, 5 * rounds, page);
    const { value, detail } = pairedRatioOf('pageMs', ...(await alternating(stores, 5 * rounds, page)));
    const what = `first ${pageKeys} ${name}: time with ${whole(large.keys)} / ${whole(small.keys)} keys`;
    card.add(atMost(what, value, 2, detail));
  }
  const peakMiB = async (keys: number, scans: number): Promise<number> => {
    const work = alternating([large], scans, (store) => list(store, 'keys', keys));
    return peak((await withMemory(large.cluster, work))[1].flat(), 'anonymousMiB');
  };
  // Several short scans give the heap as much time to grow as a long one does.
  const [shortMiB, longMiB] = [await peakMiB(small.keys, 10), await peakMiB(large.keys, 1)];
  const what = `MiB that a scan of ${whole(large.keys)} keys adds to one of ${whole(small.keys)}`;
  card.add(atMost(what, longMiB - shortMiB, growthMiBMax, `${whole(longMiB)} vs. ${whole(shortMiB)} MiB`));
}

async function measureNewKeys(session: Session, card: Scorecard, options: ListingOptions): Promise<void> {
  using stack = new DisposableStack();
  const { buckets, nodes, rounds, seconds } = options;
  const keys = 1_000;
  const sides: Side[] = [];
  for (const commit of [undefined, options.commit])
    sides.push(stack.use(await kindredSide(session, { keys, buckets, commit, nodes })));
  for (const bucket of buckets) {
    notify(`puts of new keys in ${bucket}`);
    const run = ({ program }: Side, length: number) => {
      const job = uniformJob(session.directory, { keys, bucket, seconds: length });
      return program.run({ ...job, operations: ['put-new'] }, 1);
    };
    await alternating(sides, 2, (side) => run(side, (rounds * seconds) / 2));
    const runs = await alternating(sides, rounds, (side) => run(side, seconds));
    const { value, detail } = pairedRatioOf('perSecond', ...runs);
    card.add(atLeast(`puts of new keys, ${bucket}: rate / ${options.commit}`, value, 0.9, detail));
    card.expectNoErrors(`puts of new keys, ${bucket}`, runs.flat());
  }
}
