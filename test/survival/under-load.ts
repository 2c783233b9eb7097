/**
 * Replays hints while clients saturate the cluster, first normally and then with background work that doesn't yield. Measures the
 * effect on clients, and checks that the hints are delivered in both cases.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { atMost, type Campaign, type CampaignOptions, type Figure, shown } from '../campaign/campaign.ts';
import { metricSum, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { Loops } from '../support/loops.ts';
import { bulkWrite, numberedKeys } from './bulk-writer.ts';

const clients = 48;
const valueBytes = 100;
const handedOverWithinMs = 300_000;
const aloneMs = 5_000;

export const underLoad: Campaign = {
  name: 'under-load',
  describes: 'replays hints while clients write at full speed, with and without background work yielding',
  defaults: { seconds: 15, keys: 20_000 },
  async run(options) {
    const yielding = await handOver(options, 0.05);
    const unyielding = await handOver(options, 1);
    return [
      ...figuresOf('background work yields', yielding),
      ...figuresOf('background work does not yield', unyielding),
    ];
  },
};

interface Seen {
  /** The load before hint replay started. */
  readonly alone: LoadSeen;
  readonly beside: LoadSeen;
  readonly hints: number;
  readonly handedOverMs: number;
  /** The average fraction of the full replay rate that the coordinators allowed. */
  readonly meanShare: number;
}

interface LoadSeen {
  readonly putsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

async function handOver(options: CampaignOptions, shareMin: number): Promise<Seen> {
  const { nodes, seconds, keys: count, say } = options;
  // Use a full rate that this machine can reach, so that throttling has a visible effect.
  const settings = [
    'anti_entropy.enabled=false',
    `background.share_min=${shareMin}`,
    'background.keys_per_second=2000',
  ];
  await using cluster = await startCluster(options, { settings });
  const victim = cluster.node(nodes - 1);
  const others = cluster.others(victim);
  await victim.kill('SIGKILL');
  await bulkWrite({ through: others, keys: numberedKeys('missed', count), batch: 100 });
  const pending = (): Promise<number> => metricSum(cluster, 'kindred_hints_pending');
  const hints = await pending();
  const load = new TimedPuts();
  await using _clients = new Loops(clients, (client, iteration) =>
    load.put(others[client % others.length] as RealNode, `load/${client}/${iteration % 1_000}`),
  );
  const shares: number[] = [];
  await sleep(aloneMs);
  const alone = load.takeResults();
  victim.start();
  await victim.ready();
  load.takeResults();
  const fromMs = performance.now();
  // Clients keep adding hints until all nodes see the victim as up, so wait only for the earlier hints.
  const handedOverMs = await waitFor('the hints have been replayed', handedOverWithinMs, async () => {
    await sleep(250);
    for (const node of others) {
      const samples = await node.metrics();
      shares.push(samples.sum('kindred_background_share', { class: 'urgent' }));
    }
    return (await metricSum(cluster, 'kindred_hints_replayed_total')) >= hints;
  });
  await sleep(Math.max(0, Math.min(seconds * 1000, aloneMs) - (performance.now() - fromMs)));
  const beside = load.takeResults();
  say(
    `share_min ${shareMin}: ${hints} hints replayed in ${(handedOverMs / 1000).toFixed(1)} s, ` +
      `${Math.round(beside.putsPerSecond)} puts/s during replay`,
  );
  const meanShare = shares.reduce((sum, share) => sum + share, 0) / shares.length;
  return { alone, beside, hints, handedOverMs, meanShare };
}

function figuresOf(what: string, { alone, beside, hints, handedOverMs, meanShare }: Seen): readonly Figure[] {
  return [
    shown(`${what}: puts with a node down`, alone.putsPerSecond, '/s'),
    shown(`${what}: p50 and p99 with a node down`, latencyText(alone)),
    shown(`${what}: hints replayed`, hints),
    atMost(`${what}: replay time`, handedOverMs / 1000, handedOverWithinMs / 1000, 's'),
    shown(`${what}: share of the full replay rate`, 100 * meanShare, '%'),
    shown(`${what}: puts during replay`, beside.putsPerSecond, '/s'),
    shown(`${what}: p50 and p99 during replay`, latencyText(beside)),
  ];
}

function latencyText({ p50Ms, p99Ms }: LoadSeen): string {
  return `${p50Ms.toFixed(1)} ms, ${p99Ms.toFixed(1)} ms`;
}

/** Sends puts at QUORUM, and records their latencies. */
class TimedPuts {
  #latenciesMs: number[] = [];
  #sinceMs = performance.now();

  /** Returns the results since the previous call. */
  takeResults(): LoadSeen {
    const latencies = this.#latenciesMs.sort((a, b) => a - b);
    const seconds = (performance.now() - this.#sinceMs) / 1000;
    this.#latenciesMs = [];
    this.#sinceMs = performance.now();
    const quantile = (part: number): number => latencies[Math.floor(part * latencies.length)] ?? Number.NaN;
    return { putsPerSecond: latencies.length / seconds, p50Ms: quantile(0.5), p99Ms: quantile(0.99) };
  }

  async put({ keyValue }: RealNode, key: string): Promise<void> {
    const request = { key: { key: Buffer.from(key) }, value: { data: Buffer.alloc(valueBytes) } };
    const fromMs = performance.now();
    try {
      await keyValue.put(request, { signal: AbortSignal.timeout(10_000) });
      this.#latenciesMs.push(performance.now() - fromMs);
    } catch {
      // The put was rejected or timed out under load, so it doesn't count.
      await sleep(10);
    }
  }
}
