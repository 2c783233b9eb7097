/**
 * Clients in all languages increment counters while nodes are killed and paused. Each increment has a request ID, and the client
 * retries it through another node if there is no response. Every acknowledged increment must count exactly once.
 *
 * Each counter is used for one second, and counters alternate between shared and per-client. A duplicate can therefore be traced to
 * the fault in that second, and can't hide a lost increment from another second.
 */

import { type Language, languages, missingFor } from '../../clients/conformance/languages.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { pause } from '../chaos/program.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, type Figure, shown } from './campaign.ts';
import { CountingBoard } from './counting-board.ts';
import { CountingClient } from './counting-client.ts';
import { untilInSync } from './replica-comparison.ts';
import { SurvivalCluster, waitFor } from './survival-cluster.ts';

/** Most increments happen between faults, because calls pile up on a paused node. */
const calmMs = 10_000;
const deadMs = 2_000;
const levelWithinMs = 600_000;
const readAtOnce = 32;
/** One duplicate is allowed per this many increments. */
const oncePer = 100_000;

export const count: Campaign = {
  name: 'count',
  describes:
    'clients in five languages increment counters while nodes are killed and paused; each increment must count once',
  defaults: { seconds: 40, keys: 0, rounds: 1, increments: 1_000_000, clients: 32 },
  async run(options) {
    const { nodes, engine, say, increments = 0 } = options;
    const chosen = await availableLanguages(say);
    await using cluster = await SurvivalCluster.start({ nodes, engine });
    await cluster.allUp(60_000);
    const board = new CountingBoard(increments);
    const clients = await startClients(cluster, chosen, options.clients ?? 1);
    say(`${clients.length} client processes: ${chosen.join(', ')}`);
    const startedMs = performance.now();
    try {
      const counting = Promise.all(clients.map((client) => client.count(board))).finally(() => board.end());
      await Promise.all([counting, disturb(cluster, board, options)]);
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
    const tookSeconds = (performance.now() - startedMs) / 1000;
    await cluster.allUp(120_000);
    // A counter may not exist if all its increments failed.
    const counted = [...board.slices.values()].filter(({ acknowledged }) => acknowledged > 0);
    say(`comparing ${counted.length} counters on all replicas`);
    const counters = counted.map(({ key }) => Buffer.from(key));
    const levelMs = await untilInSync(cluster.nodes, counters, levelWithinMs);
    const found = await readAll(cluster.nodes, [...board.slices.keys()]);
    return figuresOf(board, found, {
      tookSeconds,
      levelMs,
      languages: chosen.length,
      clients: clients.length,
    });
  },
};

/** Returns the languages whose clients can run on this machine. */
export async function availableLanguages(say: CampaignOptions['say']): Promise<readonly Language[]> {
  const problems = await Promise.all(
    languages.map(async (language) => (await missingFor(language)) ?? CountingClient.problemOf(language)),
  );
  const available = languages.filter((language, index) => {
    if (problems[index] !== undefined) say(`skipping ${language}: ${problems[index]}`);
    return problems[index] === undefined;
  });
  if (available.length === 0) throw new Error('no client is built: see clients/*/run/setup');
  return available;
}

async function startClients(
  { nodes }: SurvivalCluster,
  chosen: readonly Language[],
  wanted: number,
): Promise<readonly CountingClient[]> {
  const endpoints = nodes.map(({ host, ports }) => `${host}:${ports.client}`);
  return await Promise.all(
    Array.from({ length: wanted }, (_, index) => {
      const language = chosen[index % chosen.length] as Language;
      // Each client starts with a different node.
      const own = [
        ...endpoints.slice(index % endpoints.length),
        ...endpoints.slice(0, index % endpoints.length),
      ];
      return CountingClient.start(language, `${language}-${index}`, own);
    }),
  );
}

/** Alternates between killing and pausing nodes until all increments are done. */
async function disturb(
  cluster: SurvivalCluster,
  board: CountingBoard,
  { seconds, say }: CampaignOptions,
): Promise<void> {
  for (let turn = 0; !board.isOver; turn++) {
    await calm(board, calmMs);
    if (board.isOver) return;
    const number = turn % cluster.nodes.length;
    const victim = cluster.node(number);
    const isKilled = turn % 2 === 0;
    board.fault = `${victim.id} ${isKilled ? 'killed' : 'paused'}`;
    say(`${board.fault}; ${board.left.toLocaleString('en')} increments left`);
    if (isKilled) await victim.kill('SIGKILL');
    else victim.signal('SIGSTOP');
    await calm(board, isKilled ? deadMs : seconds * 1000);
    if (isKilled) cluster.chaos.start(number);
    else victim.signal('SIGCONT');
    await victim.ready();
    await cluster.allUp(120_000);
    board.fault = 'no fault';
  }
}

/** Waits for `ms` or until all increments are done. */
async function calm(board: CountingBoard, ms: number): Promise<void> {
  const untilMs = performance.now() + ms;
  while (!board.isOver && performance.now() < untilMs) await pause(50);
}

/** Reads the value of every counter. */
async function readAll(
  nodes: readonly RealNode[],
  keys: readonly string[],
): Promise<ReadonlyMap<string, number>> {
  const found = new Map<string, number>();
  const strength = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM } as const;
  const waiting = [...keys];
  const read = async (at: number): Promise<void> => {
    for (let name = waiting.pop(); name !== undefined; name = waiting.pop()) {
      const { keyValue } = nodes[at % nodes.length] as RealNode;
      const key = { bucket: '', key: Buffer.from(name) };
      await waitFor(`${name} is read`, 60_000, async () => {
        const { versions } = await keyValue.get({ key, options: { strength } });
        const body = versions[0]?.body;
        found.set(name, Number(body?.$case === 'merged' ? (body.value.count ?? 0) : 0));
        return true;
      });
    }
  };
  await Promise.all(Array.from({ length: readAtOnce }, (_, index) => read(index)));
  return found;
}

function figuresOf(
  { slices }: CountingBoard,
  found: ReadonlyMap<string, number>,
  run: { tookSeconds: number; levelMs: number; languages: number; clients: number },
): readonly Figure[] {
  const sum = { acknowledged: 0, unknown: 0, lost: 0, twice: 0 };
  const twiceDuring = new Map<string, number>();
  for (const { key, acknowledged, unknown, faults } of slices.values()) {
    const counted = found.get(key) ?? 0;
    sum.acknowledged += acknowledged;
    sum.unknown += unknown;
    sum.lost += Math.max(0, acknowledged - counted);
    const twice = Math.max(0, counted - acknowledged - unknown);
    sum.twice += twice;
    if (twice === 0) continue;
    const during = [...faults].join(', ');
    twiceDuring.set(during, (twiceDuring.get(during) ?? 0) + twice);
  }
  return [
    shown('client processes', run.clients),
    shown('client languages', run.languages),
    atLeast('increments acknowledged', sum.acknowledged, 1, ''),
    shown('increments per second', sum.acknowledged / run.tookSeconds),
    shown('increments with unknown outcome', sum.unknown),
    atMost('acknowledged increments lost', sum.lost, 0, '', 0),
    shown('time until all replicas were in sync', run.levelMs / 1000, 's', 1),
    atMost('increments applied twice', sum.twice, Math.ceil(sum.acknowledged / oncePer), '', 0),
    ...[...twiceDuring].map(([during, twice]) => shown(`  during: ${during}`, twice)),
  ];
}
