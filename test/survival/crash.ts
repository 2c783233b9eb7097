/** Kills or pauses a node, and measures the failure detection time and how long the node's keys are unwritable. */

import { pause } from '../chaos/program.ts';
import { AvailabilityProbe } from '../support/clusters/availability-probe.ts';
import { atMost, type Campaign, type CampaignOptions, type Figure, shown, speedTarget } from './campaign.ts';
import { StateWatch } from './state-watch.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

const failedWithinMs = 10_000;
const routedAroundWithinMs = 2_000;
/** Longer than the guarantee, so that a violation shows how late the detection was. */
const awaitedMs = 30_000;
const calmMs = 1_000;

export const crash: Campaign = {
  name: 'crash',
  describes: 'kill -9 of each node in turn, then SIGSTOP of each until all others detect it',
  defaults: { seconds: 0, keys: 4, rounds: 5 },
  async run(options) {
    await using cluster = await SurvivalCluster.start(options);
    const watch = new StateWatch(cluster);
    const probe = new AvailabilityProbe(cluster.nodes, { keysPerNode: options.keys });
    watch.start();
    await probe.start();
    try {
      const killed = await rounds(cluster, watch, probe, options, 'SIGKILL');
      const stopped = await rounds(cluster, watch, probe, options, 'SIGSTOP');
      return [...figuresOf('kill -9', killed, true), ...figuresOf('SIGSTOP', stopped, false)];
    } finally {
      for (const node of cluster.nodes) node.signal('SIGCONT');
      await probe.stop();
      await watch.stop();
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
  cluster: SurvivalCluster,
  watch: StateWatch,
  probe: AvailabilityProbe,
  { rounds: count, keys, say }: CampaignOptions,
  signal: 'SIGKILL' | 'SIGSTOP',
): Promise<Seen> {
  const failedMs: number[] = [];
  const unavailableMs: number[] = [];
  for (let round = 0; round < count; round++) {
    const number = round % cluster.nodes.length;
    const victim = cluster.node(number);
    const others = cluster.others(victim);
    await pause(calmMs);
    const fromMs = performance.now();
    if (signal === 'SIGKILL') await victim.kill('SIGKILL');
    else victim.signal('SIGSTOP');
    const downMs = performance.now();
    const seen = (): readonly (number | undefined)[] => watch.firstSeenMs(victim, 'failed', fromMs, others);
    await waitFor(`all see ${victim.id} FAILED`, awaitedMs, async () => !seen().includes(undefined));
    failedMs.push(Math.max(...seen().map((ms) => ms as number)));
    // A paused node's keys can stay blocked a little longer than failure detection takes.
    await pause(2 * calmMs);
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
    if (signal === 'SIGKILL') cluster.chaos.start(number);
    else victim.signal('SIGCONT');
    await victim.ready();
    await cluster.allUp(60_000);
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
