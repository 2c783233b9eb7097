/** The measurements on a multi-region cluster. Each one starts and ends with a healthy WAN and no backlog. */

import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'nice-grpc';
import { settings } from '../../src/config/settings.ts';
import { LongRunning_State, OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { atMost, type Result } from '../report/results.ts';
import { roundTripMs, valueBytes } from './options.ts';
import { latencyResults, type Pair, roundTripResults } from './targets.ts';
import type { Shape, Testbed } from './testbed.ts';

const local = { copies: { eu: 3, us: 3 }, read_level: 'local-quorum', write_level: 'local-quorum' };

/** The clients use each bucket's default levels. */
export const twoRegions: Shape = {
  name: '3+3',
  regions: { eu: 3, us: 3 },
  buckets: [
    { ...local, name: 'default' },
    { ...local, name: 'each', write_level: 'each-quorum' },
  ],
  bucket: 'default',
  isLinearizable: false,
};

const spread = { eu: 2, us: 2, ap: 1 };

export const threeRegions: Shape = {
  name: '2+2+1',
  regions: spread,
  buckets: [
    { name: 'default', copies: spread },
    { name: 'locks', copies: spread, conflict_policy: 'linearizable', leader_region: 'eu' },
  ],
  bucket: 'locks',
  isLinearizable: true,
};

const underFault = { median: 1.3, p99: 2 };
const intervalSeconds = settings.shape.anti_entropy.parse({}).interval_ms / 1000;

export async function localLatency(testbed: Testbed): Promise<Result[]> {
  return latencyResults('LOCAL_QUORUM', await delayedPairs(testbed), { median: 1.15, p99: 1.5 });
}

export async function eachQuorum(testbed: Testbed): Promise<Result[]> {
  return roundTripResults('EACH_QUORUM', await delayedPairs(testbed, 'each'), roundTripMs);
}

/** The fill has written each key under its leader's ballot, so a put needs only one round of Paxos. */
export async function linearizable(testbed: Testbed): Promise<Result[]> {
  return roundTripResults('linearizable', await delayedPairs(testbed), roundTripMs);
}

export async function steadyBytes(testbed: Testbed, localBytes: number): Promise<Result[]> {
  const bytes = await wanBytesPerPut(testbed);
  return [atMost('WAN bytes / local bytes', bytes / localBytes, 1.3, bytesText(bytes, localBytes))];
}

/** Reports the largest lag of any node at any time, under load. */
export async function steadyLag(testbed: Testbed): Promise<Result[]> {
  const largest = async (): Promise<number> => {
    await testbed.caughtUp();
    const endMs = performance.now() + 2 * testbed.options.rounds * intervalSeconds * 1000;
    let seconds = 0;
    for (; performance.now() < endMs; await sleep(250))
      seconds = Math.max(seconds, await testbed.lagSeconds());
    return seconds;
  };
  const [seconds] = await testbed.runUntil(largest());
  const detail = `${seconds.toFixed(1)} s vs. ${intervalSeconds} s`;
  return [atMost('largest steady lag / anti-entropy interval', seconds / intervalSeconds, 2, detail)];
}

/** Times the call behind `kindred region wait`, which leaves out the command's startup. */
export async function idleBarrier(testbed: Testbed): Promise<Result[]> {
  await testbed.caughtUp();
  const operations = createClient(OperationServiceDefinition, testbed.nodes.node('us1').channel);
  const timesMs: number[] = [];
  for (let round = 0; round < 3 * testbed.options.rounds; round++) {
    const startMs = performance.now();
    let { operation } = await operations.startBarrier({ region: 'us' });
    while (operation?.state === LongRunning_State.STATE_RUNNING) {
      await sleep(20);
      ({ operation } = await operations.getOperation({ id: operation.id }));
    }
    if (operation?.state !== LongRunning_State.STATE_DONE)
      throw new Error(`the barrier failed: ${operation?.error?.message}`);
    timesMs.push(performance.now() - startMs);
  }
  const ms = median(timesMs);
  return [atMost('idle barrier time / RTT', ms / roundTripMs, 40, `${whole(ms)} ms`)];
}

/** A few pauses decide the p99, and a short phase often has none. The baseline is therefore as long as the measured phase. */
export async function slowLink(testbed: Testbed): Promise<Result[]> {
  const { rounds, cutSeconds } = testbed.options;
  const pairs: Pair[] = [];
  for (let round = 0; round < rounds; round++) {
    const baseline = await testbed.phase(0, undefined, cutSeconds);
    testbed.wan.setBandwidth((testbed.putsPerSecond * valueBytes) / 2);
    pairs.push({ baseline, measured: await testbed.run(cutSeconds) });
    testbed.wan.setBandwidth(Number.POSITIVE_INFINITY);
    await testbed.caughtUp();
  }
  return latencyResults('slow link', pairs, underFault);
}

/** The load continues during the catch-up, which ends when the lag proves that every node has the writes made during the cut. */
export async function cut(testbed: Testbed, localBytes: number): Promise<Result[]> {
  const { rounds, cutSeconds } = testbed.options;
  const steady = await wanBytesPerPut(testbed);
  const during: Pair[] = [];
  const after: Pair[] = [];
  const catchUps: { readonly seconds: number; readonly bytes: number }[] = [];
  for (let round = 0; round < rounds; round++) {
    const baseline = await testbed.phase(0);
    testbed.wan.cut('us');
    const isolated = await testbed.run(cutSeconds);
    const bytesBefore = testbed.wanBytes;
    testbed.wan.heal();
    const [seconds, catchingUp] = await testbed.runUntil(testbed.caughtUp());
    const backlogBytes = testbed.wanBytes - bytesBefore - steady * catchingUp.puts;
    catchUps.push({ seconds, bytes: backlogBytes / isolated.puts });
    during.push({ baseline, measured: isolated });
    after.push({ baseline: await testbed.phase(0), measured: catchingUp });
  }
  const seconds = median(catchUps.map((each) => each.seconds));
  const bytes = median(catchUps.map((each) => each.bytes));
  return [
    ...latencyResults('cut', during, underFault),
    ...latencyResults('catch-up', after, underFault),
    atMost('catch-up: WAN bytes / local bytes', bytes / localBytes, 2, bytesText(bytes, localBytes)),
    atMost(
      'catch-up: time / length of the cut',
      seconds / cutSeconds,
      1,
      `${seconds.toFixed(1)} vs. ${cutSeconds} s`,
    ),
  ];
}

/** Reports the node whose anonymous memory grew the most. */
export async function memory(testbed: Testbed): Promise<Result[]> {
  const { nodes, cluster, options } = testbed;
  // A node keeps the memory that the fill, the peak load and earlier cuts made it allocate, which would hide the growth.
  // The restart uses a signal, because `Server.stop` would also close the channels that this test still needs.
  await Promise.all(nodes.nodes.map((node) => node.kill('SIGTERM')));
  for (const node of nodes.nodes) node.start();
  await nodes.ready();
  await testbed.runUntil(Promise.all([testbed.caughtUp(), sleep(2 * options.cutSeconds * 1000)]));
  const sample = (): number[] =>
    cluster.processes.map((server) => (server.memory()?.ownBytes ?? Number.NaN) / 2 ** 20);
  const before = sample();
  const growth = (when: string): Result => {
    const now = sample();
    const ratios = now.map((size, index) => size / (before[index] as number));
    const index = ratios.indexOf(Math.max(...ratios));
    const detail = `${nodes.nodes[index]?.id}: ${now[index]?.toFixed(0)} vs. ${before[index]?.toFixed(0)} MiB`;
    return atMost(`memory ${when} / before`, Math.max(...ratios), 1.5, detail);
  };
  testbed.wan.cut('us');
  const { failures } = await testbed.run(options.longCutSeconds);
  const atEnd = growth(`after a cut of ${options.longCutSeconds} s`);
  testbed.wan.heal();
  await testbed.runUntil(testbed.caughtUp());
  return [atEnd, growth('after its catch-up'), atMost('long cut: errors', failures, 0)];
}

/** Alternates the order of the phases, because each one may leave compactions to the next. */
async function delayedPairs(testbed: Testbed, putBucket?: string): Promise<Pair[]> {
  const pairs: Pair[] = [];
  for (let round = 0; round < testbed.options.rounds; round++) {
    const startsDelayed = round % 2 === 1;
    const first = await testbed.phase(startsDelayed ? roundTripMs : 0, putBucket);
    const second = await testbed.phase(startsDelayed ? 0 : roundTripMs, putBucket);
    pairs.push(startsDelayed ? { measured: first, baseline: second } : { baseline: first, measured: second });
  }
  return pairs;
}

/** Measures for long enough to include the anti-entropy exchanges that the writes cause. */
async function wanBytesPerPut(testbed: Testbed): Promise<number> {
  await testbed.runUntil(testbed.caughtUp());
  const before = testbed.wanBytes;
  const { puts } = await testbed.run(testbed.options.rounds * intervalSeconds);
  return (testbed.wanBytes - before) / puts;
}

function bytesText(wanBytes: number, localBytes: number): string {
  return `${whole(wanBytes)} vs. ${whole(localBytes)} B per put`;
}
