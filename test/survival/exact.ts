/**
 * A hundred client processes in all languages add to one exact counter, while nodes are killed and stand still and connections break. Is the
 * counter what was acknowledged, and how fast is that?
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
/** Additions of one client at a time. */
const inProgress = 50;
/** Processes that start at the same time: more would wait for each other, and for too long. */
const startedAtOnce = 8;
const calmMs = 10_000;
const betweenMs = 3_000;
const additionsPerSecond = 10_000;

export const exact: Campaign = {
  name: 'exact',
  describes:
    '100 client processes in five languages add to one exact counter while nodes and connections break: 10,000 a second, and all exact',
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
      say(`${Math.round(speed.perSecond).toLocaleString('en')} additions a second without a fault`);
      await disturb(cluster, proxy, options);
      const added = await Promise.all(clients.map((client) => client.finish()));
      const acknowledged = added.reduce((sum, each) => sum + each.acknowledged, 0);
      const unknown = added.reduce((sum, each) => sum + each.unknown, 0);
      const value = await counted(cluster);
      return [
        shown('client processes', clients.length),
        shown('kinds of clients', chosen.length),
        atLeast('additions a second without a fault', speed.perSecond, additionsPerSecond, ''),
        ...speed.figures,
        shown('additions acknowledged', acknowledged),
        shown('additions whose outcome no client knows', unknown),
        atMost('acknowledged additions that are gone', Math.max(0, acknowledged - value), 0, '', 0),
        atMost('additions that counted twice', Math.max(0, value - acknowledged - unknown), 0, '', 0),
        shown('additions of unknown outcome that count', Math.max(0, value - acknowledged)),
      ];
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
  },
};

/** Each begins with another endpoint. Those that have started are in `clients`, also when one fails. */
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

/** What the counter gains, and what that costs whom. */
async function measureSpeed(
  cluster: SurvivalCluster,
  clients: readonly AddingClient[],
): Promise<{ readonly perSecond: number; readonly figures: readonly Figure[] }> {
  await waitFor('additions count', 60_000, async () => (await counted(cluster)) > 0);
  // Compilers take their time.
  await pause(calmMs);
  const look = async () => ({
    ms: performance.now(),
    value: await counted(cluster),
    used: processorSeconds(cluster.nodes, clients),
  });
  const from = await look();
  await pause(calmMs);
  const to = await look();
  const seconds = (to.ms - from.ms) / 1000;
  const used = new Map([...to.used].map(([who, all]) => [who, all - (from.used.get(who) ?? 0)]));
  const usedInAll = [...used.values()].reduce((sum, each) => sum + each, 0);
  const figures = [
    // It says more than the speed when others use the machine, too.
    shown('  for each second of processor time', (to.value - from.value) / usedInAll),
    ...[...used].map(([who, own]) => shown(`  processor time of ${who}`, (100 * own) / seconds, '%')),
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

/** In turn a node is killed, connections break, and a node stands still. Ends when all is well again. */
async function disturb(
  cluster: SurvivalCluster,
  proxy: FaultProxy,
  { seconds, rounds, say }: CampaignOptions,
): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const number = round % cluster.nodes.length;
    const victim = cluster.node(number);
    say(`${victim.id} is killed`);
    await victim.kill('SIGKILL');
    await pause(betweenMs);
    cluster.chaos.start(number);
    await victim.ready();
    await cluster.allUp(120_000);
    say('connections break');
    proxy.reset();
    await pause(betweenMs);
    const other = cluster.node((number + 1) % cluster.nodes.length);
    say(`${other.id} stands still`);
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
