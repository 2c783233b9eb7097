/**
 * Clients in all languages increment counters while nodes are killed and paused. Each increment has a request ID, and the client
 * retries it through another node if there is no response. Every acknowledged increment must count exactly once.
 *
 * Each counter is used for one second, and counters alternate between shared and per-client. A duplicate can therefore be traced to
 * the fault in that second, and can't hide a lost increment from another second.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { forEachConcurrently } from '../../src/env/async.ts';
import {
  atLeast,
  type Campaign,
  type CampaignOptions,
  type Figure,
  none,
  shown,
} from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { CountingBoard } from './counting-board.ts';
import { type LibraryClient, readCounter, startClients } from './library-client.ts';
import { killed, paused, suffer } from './node-faults.ts';
import { untilInSync } from './replica-comparison.ts';

/** Most increments happen between faults, because calls pile up on a paused node. */
const calmMs = 10_000;
const deadMs = 2_000;
const levelWithinMs = 600_000;
const readAtOnce = 32;
/** High, because calls to a paused node block until the client detects the pause. */
const inFlight = 32;
/** Longer than a node pause, and longer than a client needs to detect one. */
const timeoutMs = 120_000;
const retryMs = 100;

export const count: Campaign = {
  name: 'count',
  describes:
    'clients in five languages increment counters while nodes are killed and paused; each increment must count once',
  defaults: { seconds: 40, increments: 1_000_000, clients: 32 },
  async run(options) {
    const { say, increments = 0 } = options;
    await using cluster = await startCluster(options);
    const board = new CountingBoard(increments);
    await using stack = new AsyncDisposableStack();
    const endpoints = cluster.nodes.map(({ address }) => address);
    const clients = await startClients(options, { endpoints, timeoutMs }, stack);
    const startedMs = performance.now();
    const loops = clients.flatMap((client) =>
      Array.from({ length: inFlight }, () => keepCounting(client, board)),
    );
    await Promise.all([Promise.all(loops).finally(() => board.end()), disturb(cluster, board, options)]);
    const tookSeconds = (performance.now() - startedMs) / 1000;
    await cluster.ready();
    // A counter may not exist if all its increments failed.
    const counted = [...board.slices.values()].filter(({ acknowledged }) => acknowledged > 0);
    say(`comparing ${counted.length} counters on all replicas`);
    const counters = counted.map(({ key }) => Buffer.from(key));
    const levelMs = await untilInSync(cluster.nodes, counters, levelWithinMs);
    const found = new Map<string, number>();
    await forEachConcurrently(board.slices.keys(), readAtOnce, async (key) => {
      found.set(key, await readCounter(cluster.node(found.size % options.nodes), '', key));
    });
    const languages = new Set(clients.map(({ language }) => language)).size;
    return figuresOf(board, found, { tookSeconds, levelMs, languages, clients: clients.length });
  },
};

/** Sends one increment at a time until none remain. */
async function keepCounting(client: LibraryClient, board: CountingBoard): Promise<void> {
  const name = `${client.language}-${client.pid}`;
  for (let slice = board.take(name); slice !== undefined; slice = board.take(name)) {
    const key = Buffer.from(slice.key).toString('base64');
    const response = await client.ask({ op: 'merge', bucket: 'default', type: 'counter', key, number: '1' });
    slice.faults.add(board.fault);
    if ('ok' in response) slice.acknowledged++;
    else if (response.error['outcome'] === 'UNKNOWN') slice.unknown++;
    else if (response.error['outcome'] === 'NOT_APPLIED') {
      board.giveBack();
      await sleep(retryMs);
    } else throw new Error(`${name}: ${JSON.stringify(response.error)}`);
  }
}

/** Alternates between killing and pausing nodes until all increments are done. */
async function disturb(
  cluster: RealCluster,
  board: CountingBoard,
  { seconds, say }: CampaignOptions,
): Promise<void> {
  for (let turn = 0; !board.isOver; turn++) {
    await calm(board, calmMs);
    if (board.isOver) return;
    const victim = cluster.node(turn % cluster.nodes.length);
    const isKilled = turn % 2 === 0;
    board.fault = `${victim.id} ${isKilled ? 'killed' : 'paused'}`;
    say(`${board.fault}; ${board.left.toLocaleString('en')} increments left`);
    if (isKilled) await suffer(cluster, victim, killed, () => calm(board, deadMs));
    else await suffer(cluster, victim, paused, () => calm(board, seconds * 1000));
    board.fault = 'no fault';
  }
}

/** Waits for `ms` or until all increments are done. */
async function calm(board: CountingBoard, ms: number): Promise<void> {
  const untilMs = performance.now() + ms;
  while (!board.isOver && performance.now() < untilMs) await sleep(50);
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
    atLeast('increments acknowledged', sum.acknowledged, 1),
    shown('increments per second', sum.acknowledged / run.tookSeconds),
    shown('increments with unknown outcome', sum.unknown),
    none('acknowledged increments lost', sum.lost),
    shown('time until all replicas were in sync', run.levelMs / 1000, 's', 1),
    none('increments applied twice', sum.twice),
    ...[...twiceDuring].map(([during, twice]) => shown(`  during: ${during}`, twice)),
  ];
}
