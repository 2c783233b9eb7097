/** Kills or pauses a node, and measures the failure detection time and how long the node's keys are unwritable. */

import { setTimeout as sleep } from 'node:timers/promises';
import {
  atMost,
  type Campaign,
  type CampaignOptions,
  type Figure,
  shown,
  speedTarget,
} from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { AvailabilityProbe } from '../support/clusters/availability-probe.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { untilFailed } from './state-watch.ts';

const failedWithinMs = 10_000;
const routedAroundWithinMs = 2_000;
/** Longer than the guarantee, so that a violation shows how late the detection was. */
const awaitedMs = 60_000;
const calmMs = 1_000;

export const crash: Campaign = {
  name: 'crash',
  describes: 'kill -9 of each node in turn, then SIGSTOP of each until all others detect it',
  defaults: { keys: 4, rounds: 5 },
  async run(options) {
    await using cluster = await startCluster(options);
    const probe = new AvailabilityProbe(cluster.nodes, { keysPerNode: options.keys });
    await probe.start();
    try {
      const killed = await rounds(cluster, probe, options, 'SIGKILL');
      const stopped = await rounds(cluster, probe, options, 'SIGSTOP');
      return [...figuresOf('kill -9', killed, true), ...figuresOf('SIGSTOP', stopped, false)];
    } finally {
      await probe.stop();
    }
  },
};

interface Seen {
  /** The time until all other nodes had marked the node FAILED. */
  readonly failedMs: readonly number[];
  /** The longest time that any of the node's keys was unwritable. */
  readonly unavailableMs: readonly number[];
}

async function rounds(
  cluster: RealCluster,
  probe: AvailabilityProbe,
  { rounds: count, keys, say }: CampaignOptions,
  signal: 'SIGKILL' | 'SIGSTOP',
): Promise<Seen> {
  const failedMs: number[] = [];
  const unavailableMs: number[] = [];
  for (let round = 0; round < count; round++) {
    const victim = cluster.node(round % cluster.nodes.length);
    const others = cluster.others(victim);
    await sleep(calmMs);
    const fromMs = performance.now();
    if (signal === 'SIGKILL') await victim.kill('SIGKILL');
    else victim.signal('SIGSTOP');
    const downMs = performance.now();
    await untilFailed(others, [victim], awaitedMs);
    failedMs.push(performance.now() - fromMs);
    // A paused node's keys can stay blocked a little longer than failure detection takes.
    await sleep(2 * calmMs);
    await waitFor(
      `${victim.id}'s keys are writable`,
      awaitedMs,
      async () => probe.keysWrittenSince(victim, downMs) === keys,
    );
    const { longestMs, medianMs } = probe.unavailability(victim, fromMs, performance.now());
    unavailableMs.push(longestMs);
    say(
      `${signal} of ${victim.id}: FAILED everywhere after ${Math.round(failedMs.at(-1) as number)} ms, ` +
        `its keys were unwritable for up to ${Math.round(longestMs)} ms (median ${Math.round(medianMs)} ms)`,
    );
    if (signal === 'SIGKILL') victim.start();
    else victim.signal('SIGCONT');
    await cluster.ready();
  }
  return { failedMs, unavailableMs };
}

function figuresOf(what: string, { failedMs, unavailableMs }: Seen, routed: boolean): readonly Figure[] {
  const slowest = `${what}: longest time until all other nodes saw FAILED`;
  const longest = `${what}: longest time that the node's keys were unwritable at QUORUM`;
  const unavailable = Math.max(...unavailableMs) / 1000;
  return [
    shown(`${what}: rounds`, failedMs.length),
    speedTarget(atMost(slowest, Math.max(...failedMs) / 1000, failedWithinMs / 1000, 's', 2)),
    routed
      ? speedTarget(atMost(longest, unavailable, routedAroundWithinMs / 1000, 's', 2))
      : shown(longest, unavailable, 's', 2),
  ];
}
