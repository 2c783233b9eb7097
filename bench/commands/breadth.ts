/** `bench breadth` times every feature through every interface, and ranks the times by their ratio to a baseline. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { settled } from '../../test/support/clusters/settled.ts';
import { type Feature, features, historyEntries } from '../breadth/features.ts';
import { describeInput, type Input, inputsOf } from '../breadth/inputs.ts';
import { type Row, rankedTable, ratioOf, resultsOf } from '../breadth/report.ts';
import { Stage } from '../breadth/stage.ts';
import type { Caller } from '../calls/call.ts';
import { type InterfaceName, openCaller, supports } from '../calls/callers.ts';
import { openValkey } from '../calls/valkey.ts';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { median } from '../report/median.ts';
import { alternating } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { hasValkey, startValkey } from '../targets/cluster-valkey.ts';

export interface BreadthOptions {
  readonly clients: readonly InterfaceName[];
  readonly rows?: readonly string[];
  readonly buckets: readonly string[];
  readonly nodes: number;
  readonly scales: readonly number[];
  readonly rounds: number;
  /** A call is not repeated once it has used this much time, including its preparation. */
  readonly seconds: number;
}

interface Store {
  readonly cluster: Cluster;
  readonly stage: Stage;
  /** The Go library, or the store's only interface. */
  readonly caller: Caller;
}

interface Testbed {
  readonly session: Session;
  readonly options: BreadthOptions;
  readonly card: Scorecard;
  readonly kindred: Store;
  readonly peers: ReadonlyMap<Feature['peer'], Store>;
  readonly callers: ReadonlyMap<InterfaceName, Caller>;
}

/** Resolves with the milliseconds of one call. */
type Timer = () => Promise<number>;

/** Returns exit code 1 if a call failed or a target was missed. */
export async function runBreadth(session: Session, options: BreadthOptions): Promise<number> {
  using stack = new DisposableStack();
  const testbed = await openTestbed(session, options, stack);
  const start = await measureCliStart(testbed);
  const rows = start === undefined ? [] : [start];
  for (const name of options.rows ?? Object.keys(features)) {
    const { bucket: own, sizes } = features[name] as Feature;
    for (const bucket of own === undefined ? options.buckets : [own])
      for (const input of inputsOf(sizes, options.scales))
        await testbed.card.measure(`${name}, ${bucket}`, async () => {
          rows.push(...(await measureFeature(testbed, name, bucket, input, start?.ms ?? 0)));
        });
  }
  say(`\n${rankedTable(rows)}`);
  testbed.card.add(...resultsOf(rows));
  testbed.card.figures = { rows };
  return await testbed.card.conclude(session, 'breadth', options);
}

/** The start of the CLI has its own row, because it would otherwise hide the cost of each feature. */
async function measureCliStart(testbed: Testbed): Promise<Row | undefined> {
  const [cli, { get }, what] = [testbed.callers.get('cli'), features, 'start and get, default, cli'];
  if (cli === undefined) return undefined;
  const startNode: Timer = async () => {
    const startMs = performance.now();
    await promisify(execFile)(process.execPath, ['--eval', '']);
    return performance.now() - startMs;
  };
  const timers = new Map([
    ['cli', () => testbed.kindred.stage.time(cli, get, 'default', get.sizes.small)],
    ['Node.js', startNode],
  ]);
  // Every other row of the CLI depends on this one, so it has no time limit.
  const options = { ...testbed.options, seconds: Number.POSITIVE_INFINITY };
  const [times, addedMiB] = await withAddedMemory(
    testbed.kindred,
    mediansOf({ ...testbed, options }, 'start', timers, Math.max(3, options.rounds)),
  );
  const [ms = Number.NaN, baselineMs = Number.NaN] = [times.get('cli'), times.get('Node.js')];
  return {
    what,
    input: describeInput(get.sizes, get.sizes.small),
    size: 1,
    ms,
    addedMiB,
    baseline: 'start of Node.js',
    baselineMs,
  };
}

async function measureFeature(
  testbed: Testbed,
  name: string,
  bucket: string,
  input: Input,
  cliStartMs: number,
): Promise<Row[]> {
  const { session, options, kindred, callers } = testbed;
  const feature = features[name] as Feature;
  const { sizes, call } = feature;
  const peer = testbed.peers.get(feature.peer);
  const clients = options.clients.filter((client) => supports(client, call));
  if (clients.length === 0) return [];
  const timers = new Map<string, Timer>();
  const addTimer = async (
    title: string,
    { stage }: Store,
    caller: Caller,
    timed: Feature,
    size: Input,
  ): Promise<string> => {
    if (timed.isRead) await stage.prepare(timed, bucket, size);
    timers.set(title, () => stage.time(caller, timed, bucket, size));
    return title;
  };
  const addBaseline = (client: InterfaceName): Promise<string> => {
    if (peer !== undefined) return addTimer(feature.peer as string, peer, peer.caller, feature, input);
    const [plain, size] = feature.plain(input);
    // The CLI's start is added below, so its baseline must not include one.
    const through = client !== 'cli' && supports(client, plain) ? client : 'go';
    return addTimer(`${through} ${plain}`, kindred, callers.get(through) as Caller, features[plain], size);
  };
  const baselines: string[] = [];
  for (const client of clients) {
    await addTimer(client, kindred, callers.get(client) as Caller, feature, input);
    baselines.push(await addBaseline(client));
  }
  const isSmall = input === sizes.small;
  if (!isSmall)
    await Promise.all(
      [kindred, peer].map((store) => store && untilIdle(store.cluster, session.quick ? 1 : 10)),
    );
  const text = describeInput(sizes, input);
  const title = [name, bucket, text].filter(Boolean).join(', ');
  const rounds = isSmall ? options.rounds : Math.ceil(options.rounds / 4);
  const [times, addedMiB] = await withAddedMemory(kindred, mediansOf(testbed, title, timers, rounds));
  const rows = clients.flatMap((client, at): Row[] => {
    const baseline = baselines[at] as string;
    const [ms, baselineMs] = [times.get(client), times.get(baseline)];
    if (ms === undefined || baselineMs === undefined) return [];
    const size = input[sizes.growth?.of ?? 'count'];
    const row = {
      what: `${name}, ${bucket}, ${client}`,
      input: text,
      size,
      ms,
      addedMiB,
      baseline,
      baselineMs,
    };
    if (client !== 'cli' || call === 'notify') return [row];
    return [{ ...row, baseline: `${baseline} + start`, baselineMs: baselineMs + cliStartMs }];
  });
  notify(
    `${title}: ${rows.map((row) => `${row.what.split(' ').at(-1)} ${ratioOf(row).toFixed(1)}`).join(', ')}`,
  );
  return rows;
}

/** Also returns the most memory that a node added during the work, in MiB. */
async function withAddedMemory<Result>({ cluster }: Store, work: Promise<Result>): Promise<[Result, number]> {
  const [result, samples] = await withMemory(cluster, work);
  const added = samples.map((ofNode) => peak(ofNode, 'anonymousMiB') - (ofNode[0]?.anonymousMiB ?? 0));
  return [result, Math.max(...added)];
}

/** Alternates between the timers. The first half of each one's calls is its warm-up. A timer that fails is reported, and has no median. */
async function mediansOf(
  { session, options, card }: Testbed,
  title: string,
  timers: ReadonlyMap<string, Timer>,
  rounds: number,
): Promise<Map<string, number>> {
  const callsMin = session.quick ? 1 : 2;
  const sides = [...timers].map(([name, time]) => ({
    name,
    time,
    times: [] as number[],
    spentMs: 0,
    hasFailed: false,
  }));
  await alternating(sides, 2 * rounds, async (side) => {
    if (side.hasFailed || (side.times.length >= callsMin && side.spentMs >= options.seconds * 1000)) return;
    const [startMs, calls] = [performance.now(), side.times.length];
    await card.measure(`${title}, ${side.name}`, async () => {
      side.times.push(await side.time());
    });
    side.hasFailed = side.times.length === calls;
    side.spentMs += performance.now() - startMs;
  });
  return new Map(
    sides
      .filter(({ hasFailed }) => !hasFailed)
      .map(({ name, times }) => [name, median(times.slice(Math.floor(times.length / 2)))]),
  );
}

async function openTestbed(
  session: Session,
  options: BreadthOptions,
  stack: DisposableStack,
): Promise<Testbed> {
  const storeOf = (cluster: Cluster, caller: Caller): Store => ({
    cluster,
    caller,
    stage: new Stage(stack.use(caller)),
  });
  const buckets = [
    ...otherBucketTypes,
    { name: 'history', conflict_policy: 'linearizable', history: historyEntries },
  ];
  const directory = join(session.directory, 'kindred');
  const cluster = await session.own('breadth', () =>
    startKindred({
      directory,
      engine: session.engine,
      nodes: options.nodes,
      buckets,
      settings: ['http.api=true'],
    }),
  );
  await settled(cluster.nodes ?? []);
  const kindred = storeOf(cluster, await openCaller('go', cluster));
  const callers = new Map<InterfaceName, Caller>([['go', kindred.caller]]);
  for (const client of options.clients)
    if (client !== 'go') callers.set(client, stack.use(await openCaller(client, cluster)));
  const peers = new Map<Feature['peer'], Store>();
  const etcd = await session.cluster('etcd');
  if (etcd !== undefined) peers.set('etcd', storeOf(etcd, await openCaller('etcd', etcd)));
  if (await hasValkey()) {
    const valkey = await session.own('valkey', () => startValkey(join(session.directory, 'valkey')));
    peers.set('valkey', storeOf(valkey, await openValkey(valkey)));
  }
  // A program that is still starting would slow down the first rows.
  for (const caller of callers.values())
    await kindred.stage.time(caller, features.get, 'default', features.get.sizes.small);
  await session.warm(cluster);
  return { session, options, card: new Scorecard(), kindred, peers, callers };
}
