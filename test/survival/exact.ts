/**
 * A hundred clients in all languages add to one exact counter while nodes are killed or paused and connections are reset. Measures
 * the throughput, and checks that the counter matches the acknowledged additions.
 */

import { FaultProxy } from '../../clients/conformance/fault-proxy.ts';
import type { Language } from '../../clients/conformance/languages.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { pause } from '../chaos/program.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { AddingClient, processorSecondsOf } from './adding-client.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, type Figure, shown } from './campaign.ts';
import { availableLanguages } from './count.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

const key = 'visits';
/** The number of additions in flight per client. */
const inProgress = 50;
/** Starting more processes at once would make them compete for CPU and time out. */
const startedAtOnce = 8;
const calmMs = 10_000;
const betweenMs = 3_000;
const additionsPerSecond = 10_000;

export const exact: Campaign = {
  name: 'exact',
  describes:
    '100 clients in five languages add to one exact counter during node and connection faults; it must stay exact and reach 10,000/s',
  defaults: { seconds: 7, keys: 1, rounds: 4, nodes: 3, clients: 100 },
  async run(options) {
    const { nodes, engine, say } = options;
    const chosen = await availableLanguages(say);
    await using cluster = await SurvivalCluster.start({ nodes, engine, buckets: [linearizableBucket] });
    await cluster.allUp(60_000);
    const { host, ports } = cluster.node(0);
    const [port = 0] = await freePorts(1);
    await using proxy = await FaultProxy.listen(port, ports.client, host);
    const clients: AddingClient[] = [];
    try {
      await startClients(clients, chosen, options.clients ?? 1, [
        proxy.address,
        ...cluster.nodes.slice(1).map((node) => `${node.host}:${node.ports.client}`),
      ]);
      say(`${clients.length} client processes: ${chosen.join(', ')}`);
      await Promise.all(clients.map((client) => client.begin(linearizableBucket.name, key, inProgress)));
      const speed = await measureSpeed(cluster, clients);
      say(`${Math.round(speed.perSecond).toLocaleString('en')} additions per second without faults`);
      await disturb(cluster, proxy, options);
      const added = await Promise.all(clients.map((client) => client.finish()));
      const acknowledged = added.reduce((sum, each) => sum + each.acknowledged, 0);
      const unknown = added.reduce((sum, each) => sum + each.unknown, 0);
      const value = await counted(cluster);
      return [
        shown('client processes', clients.length),
        shown('client languages', chosen.length),
        atLeast('additions per second without faults', speed.perSecond, additionsPerSecond, ''),
        ...speed.figures,
        shown('additions acknowledged', acknowledged),
        shown('additions with unknown outcome', unknown),
        atMost('acknowledged additions lost', Math.max(0, acknowledged - value), 0, '', 0),
        atMost('additions applied twice', Math.max(0, value - acknowledged - unknown), 0, '', 0),
        shown('additions with unknown outcome that were applied', Math.max(0, value - acknowledged)),
      ];
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
  },
};

/** Starts each client on a different endpoint. Started clients are added to `clients` even if another one fails. */
async function startClients(
  clients: AddingClient[],
  chosen: readonly Language[],
  wanted: number,
  endpoints: readonly string[],
): Promise<void> {
  let next = 0;
  const startInTurn = async (): Promise<void> => {
    while (next < wanted) {
      const index = next++;
      const first = index % endpoints.length;
      const own = [...endpoints.slice(first), ...endpoints.slice(0, first)];
      clients.push(await AddingClient.start(chosen[index % chosen.length] as Language, own));
    }
  };
  await Promise.all(Array.from({ length: startedAtOnce }, startInTurn));
}

/** Measures the counter's throughput and the CPU time that the processes use. */
async function measureSpeed(
  cluster: SurvivalCluster,
  clients: readonly AddingClient[],
): Promise<{ readonly perSecond: number; readonly figures: readonly Figure[] }> {
  await waitFor('the counter increases', 60_000, async () => (await counted(cluster)) > 0);
  // Allow time for JIT compilation.
  await pause(calmMs);
  const poll = async () => ({
    ms: performance.now(),
    value: await counted(cluster),
    used: processorSeconds(cluster.nodes, clients),
  });
  const from = await poll();
  await pause(calmMs);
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
  clients: readonly AddingClient[],
): ReadonlyMap<string, number> {
  const used = new Map([['nodes', nodes.reduce((sum, { pid }) => sum + processorSecondsOf(pid), 0)]]);
  for (const client of clients)
    used.set(client.language, (used.get(client.language) ?? 0) + client.processorSeconds());
  return used;
}

/** Repeatedly kills a node, resets connections and pauses a node. Returns after the cluster has recovered. */
async function disturb(
  cluster: SurvivalCluster,
  proxy: FaultProxy,
  { seconds, rounds, say }: CampaignOptions,
): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const number = round % cluster.nodes.length;
    const victim = cluster.node(number);
    say(`killing ${victim.id}`);
    await victim.kill('SIGKILL');
    await pause(betweenMs);
    cluster.chaos.start(number);
    await victim.ready();
    await cluster.allUp(120_000);
    say('resetting connections');
    proxy.reset();
    await pause(betweenMs);
    const other = cluster.node((number + 1) % cluster.nodes.length);
    say(`pausing ${other.id}`);
    other.signal('SIGSTOP');
    await pause(seconds * 1000);
    other.signal('SIGCONT');
    await other.ready();
    await cluster.allUp(120_000);
    await pause(betweenMs);
    say(`${(await counted(cluster)).toLocaleString('en')} additions`);
  }
}

async function counted({ nodes }: SurvivalCluster): Promise<number> {
  let value = 0;
  await waitFor('the counter is read', 60_000, async () => {
    const name = { bucket: linearizableBucket.name, key: Buffer.from(key) };
    const { versions } = await (nodes[0] as RealNode).keyValue.get({ key: name });
    const body = versions[0]?.body;
    value = Number(body?.$case === 'merged' ? (body.value.count ?? 0) : 0);
    return true;
  });
  return value;
}
