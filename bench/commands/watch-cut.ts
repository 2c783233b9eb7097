/** The `cut` row of `bench watches`: one node silently loses its peers, while clients can still reach it. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { TcpProxy } from '../../src/dev/wan.ts';
import { WanLink } from '../../src/dev/wan-link.ts';
import type { RealNode } from '../../test/support/clusters/real-node.ts';
import { settled } from '../../test/support/clusters/settled.ts';
import { totalCpuMicros } from '../profiling/server-usage.ts';
import type { CommandLine } from '../real-clients/install.ts';
import { WatchProgram } from '../real-clients/watch-program.ts';
import { atMost, type Result } from '../report/results.ts';
import type { Session } from '../session.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { registry } from './services.ts';

const name = 'cut-kindred';

export async function cutOffNode(
  session: Session,
  command: CommandLine,
  settings: readonly string[],
): Promise<Result[]> {
  const link = new WanLink();
  const proxies: TcpProxy[] = [];
  // Only the first node's links use `link`.
  const proxy = (from: number, to: number, port: number): Promise<number> => {
    const used = from === 0 || to === 0 ? link : new WanLink();
    const each = new TcpProxy(port, used, used);
    proxies.push(each);
    return each.listen();
  };
  try {
    const directory = join(session.directory, name);
    const cluster = await session.own(name, () =>
      startKindred({ directory, engine: session.engine, buckets: otherBucketTypes, settings, proxy }),
    );
    await settled(cluster.nodes ?? []);
    using watchers = new WatchProgram(command, 'kindred', cluster.endpoints);
    // The clients spread their watches over the three nodes.
    const opened = await watchers.run({ ...registry, count: 3_000 });
    if (opened.failures > 0)
      throw new Error(`${opened.failures} watches failed before the cut: ${opened.firstError}`);
    const before = await watchers.run({ step: 'reach', seconds: 60 });
    const cpuBefore = totalCpuMicros(cluster);
    link.cut();
    const [after, emptySeconds] = await Promise.all([
      watchers.run({ step: 'reach', seconds: 60 }),
      secondsUntilEmpty(cluster.nodes?.[0] as RealNode),
    ]);
    const cpuSeconds = (totalCpuMicros(cluster) - cpuBefore) / 1e6;
    const runs = [before, after];
    return [
      atMost(
        'one node cut off: seconds until all 3,000 watches have the next change',
        after.behind === 0 ? after.seconds : Number.NaN,
        10,
        `${after.behind} behind, ${after.gaps} gaps; the node had ended its watches after ${emptySeconds.toFixed(1)} s; ${cpuSeconds.toFixed(1)} s of CPU time`,
      ),
      atMost(
        'one node cut off: failed watches',
        runs.reduce((sum, { failures }) => sum + failures, 0),
        0,
        runs.find(({ failures }) => failures > 0)?.firstError,
      ),
    ];
  } finally {
    link.heal();
    await session.stop(name);
    await Promise.all(proxies.map((each) => each.close()));
  }
}

/** Returns how long the node keeps its watches, or NaN if it keeps them for a minute. */
async function secondsUntilEmpty(node: RealNode): Promise<number> {
  const fromMs = performance.now();
  for (let seconds = 0; seconds < 60; seconds = (performance.now() - fromMs) / 1_000) {
    if ((await node.metrics()).sum('kindred_watches') === 0) return seconds;
    await sleep(250);
  }
  return Number.NaN;
}
