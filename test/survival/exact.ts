/**
 * A hundred clients in all languages add to one exact counter while nodes are killed or paused and connections are reset. Measures
 * the throughput, and checks that the counter matches the acknowledged additions.
 */

import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuMicrosOf } from '../../bench/targets/server-process.ts';
import { plainEnvironment } from '../../clients/conformance/bed-certificates.ts';
import { FaultProxy } from '../../clients/conformance/fault-proxy.ts';
import { freePorts } from '../../tools/free-ports.ts';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  shown,
} from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { type LibraryClient, readCounter, resultOf, startClients } from './library-client.ts';
import { killed, paused, suffer } from './node-faults.ts';

const key = 'visits';
/** The number of additions in flight per client. */
const inProgress = 50;
const calmMs = 10_000;
const betweenMs = 3_000;
const additionsPerSecond = 10_000;
/** Shorter than a node pause, so that some outcomes are unknown. */
const timeoutMs = 5_000;
/** A hundred client processes share one machine's cores and memory. */
const environment = {
  ...plainEnvironment,
  JAVA_TOOL_OPTIONS: '-Xmx64m -Xss512k -XX:ActiveProcessorCount=1',
  NODE_OPTIONS: '--max-old-space-size=128',
  NODE_COMPILE_CACHE: join(tmpdir(), 'kindred-compile-cache'),
  GOMAXPROCS: '1',
  TOKIO_WORKER_THREADS: '1',
};
const adder = { adder: 'adder', bucket: linearizableBucket.name, key: btoa(key), inProgress };

export const exact: Campaign = {
  name: 'exact',
  describes:
    '100 clients in five languages add to one exact counter during node and connection faults; it must stay exact and reach 10,000/s',
  defaults: { seconds: 7, keys: 1, rounds: 4, nodes: 3, clients: 100 },
  async run(options) {
    const { say } = options;
    await using cluster = await startCluster(options, { buckets: [linearizableBucket] });
    const [port = 0] = await freePorts(1);
    await using proxy = await FaultProxy.listen(port, cluster.node(0).ports.client);
    await using stack = new AsyncDisposableStack();
    const endpoints = cluster.nodes.map(({ address }) => address).with(0, proxy.address);
    const clients = await startClients(options, { endpoints, timeoutMs, environment }, stack);
    await Promise.all(clients.map((client) => resultOf(client, { op: 'beginAdding', ...adder })));
    const speed = await measureSpeed(cluster, clients);
    say(`${Math.round(speed.perSecond).toLocaleString('en')} additions per second without faults`);
    await disturb(cluster, proxy, options);
    const added = await Promise.all(
      clients.map((client) => resultOf(client, { op: 'endAdding', adder: 'adder' })),
    );
    const acknowledged = added.reduce((sum, each) => sum + Number(each['acknowledged']), 0);
    const unknown = added.reduce((sum, each) => sum + Number(each['unknown']), 0);
    const value = await counted(cluster);
    return [
      shown('client processes', clients.length),
      shown('client languages', new Set(clients.map(({ language }) => language)).size),
      atLeast('additions per second without faults', speed.perSecond, additionsPerSecond),
      ...speed.figures,
      shown('additions acknowledged', acknowledged),
      shown('additions with unknown outcome', unknown),
      none('acknowledged additions lost', Math.max(0, acknowledged - value)),
      none('additions applied twice', Math.max(0, value - acknowledged - unknown)),
      shown('additions with unknown outcome that were applied', Math.max(0, value - acknowledged)),
    ];
  },
};

/** Measures the counter's throughput and the CPU time that the processes use. */
async function measureSpeed(
  cluster: RealCluster,
  clients: readonly LibraryClient[],
): Promise<{ readonly perSecond: number; readonly figures: readonly Figure[] }> {
  await waitFor('the counter increases', 60_000, async () => (await counted(cluster)) > 0);
  // Allow time for JIT compilation.
  await sleep(calmMs);
  const poll = async () => ({
    ms: performance.now(),
    value: await counted(cluster),
    used: processorSeconds(cluster.nodes, clients),
  });
  const from = await poll();
  await sleep(calmMs);
  const to = await poll();
  const seconds = (to.ms - from.ms) / 1000;
  const used = new Map([...to.used].map(([who, all]) => [who, all - (from.used.get(who) ?? 0)]));
  const usedInAll = [...used.values()].reduce((sum, each) => sum + each, 0);
  const figures = [
    // This is more meaningful than throughput on a shared machine.
    shown('  per CPU second', (to.value - from.value) / usedInAll),
    ...[...used].map(([who, own]) => shown(`  CPU used by ${who}`, (100 * own) / seconds, '%')),
  ];
  return { perSecond: (to.value - from.value) / seconds, figures };
}

function processorSeconds(
  nodes: readonly RealNode[],
  clients: readonly LibraryClient[],
): ReadonlyMap<string, number> {
  const used = new Map<string, number>();
  for (const { language, pid } of [...nodes.map(({ pid }) => ({ language: 'nodes', pid })), ...clients])
    used.set(language, (used.get(language) ?? 0) + (cpuMicrosOf(pid) ?? Number.NaN) / 1e6);
  return used;
}

/** Repeatedly kills a node, resets connections and pauses a node. Returns after the cluster has recovered. */
async function disturb(
  cluster: RealCluster,
  proxy: FaultProxy,
  { seconds, rounds, say }: CampaignOptions,
): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const victim = cluster.node(round % cluster.nodes.length);
    say(`killing ${victim.id}`);
    await suffer(cluster, victim, killed, () => sleep(betweenMs));
    say('resetting connections');
    proxy.reset();
    await sleep(betweenMs);
    const other = cluster.node((round + 1) % cluster.nodes.length);
    say(`pausing ${other.id}`);
    await suffer(cluster, other, paused, () => sleep(seconds * 1000));
    await sleep(betweenMs);
    say(`${(await counted(cluster)).toLocaleString('en')} additions`);
  }
}

function counted(cluster: RealCluster): Promise<number> {
  return readCounter(cluster.node(0), linearizableBucket.name, key);
}
