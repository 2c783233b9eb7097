/** `bench tenants` checks that a tenant that polls, scans or deletes at its quota doesn't slow down another tenant. */

import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../clients/typescript/src/index.ts';
import { pause } from '../../clients/typescript/src/waiting.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import { AccessServiceDefinition, ChangeAccessRequest } from '../../src/gen/kindred/v1/access.ts';
import { KeyValueServiceDefinition, ScanRequest, ScanRequest_Content } from '../../src/gen/kindred/v1/kv.ts';
import {
  LongRunning_State,
  OperationServiceDefinition,
  StartDeleteRequest,
} from '../../src/gen/kindred/v1/operation.ts';
import { ClusterClient } from '../../src/toolkit/client/client.ts';
import { asFailure } from '../../src/toolkit/client/failure.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, ratioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';

export interface TenantsOptions {
  /** The other tenant's quota, in operations per second. */
  readonly quota: number;
  readonly rounds: number;
  readonly windowMs: number;
  readonly warmUpMs: number;
}

/** Works until `stop` is aborted, and returns the number of messages that it received or keys that it deleted. */
type Neighbor = (client: ClusterClient, stop: AbortSignal) => Promise<number>;

const bytesPerOperation = 2_000;
const buckets = ['jobs', 'rows', 'old'];
const keys = 10_000;
const value = 'x'.repeat(100);
/** The measured tenant starts a request this often, whether or not the previous one has finished. */
const intervalMs = 4;
const slowdownMax = 3;

const neighbors: Readonly<Record<string, Neighbor>> = {
  alone: async () => 0,
  polls: scanning(
    64,
    1_000,
    ScanRequest.create({ range: { bucket: 'jobs', group: Buffer.from('queue') }, limit: 1 }),
  ),
  scans: scanning(
    4,
    10,
    ScanRequest.create({ range: { bucket: 'rows' }, content: ScanRequest_Content.CONTENT_VERSIONS }),
  ),
  deletes: deleting,
};

const requests: Readonly<Record<string, (client: Client, number: number) => Promise<unknown>>> = {
  get: (client, number) => client.get('default/chat', keyOf(number % 20)),
  put: (client, number) => client.put('default', keyOf(number), value),
  'group read': (client) => Array.fromAsync(client.scanValues('default/chat')),
};

/** Returns exit code 1 if a target was missed. */
export async function runTenants(session: Session, options: TenantsOptions): Promise<number> {
  const { rounds, windowMs, warmUpMs } = options;
  const quota = { operationsPerSecond: options.quota, bytesPerSecond: options.quota * bytesPerOperation };
  const directory = join(session.directory, 'tenants');
  const { endpoints } = await session.own('tenants', () =>
    startKindred({ directory, engine: session.engine, buckets: buckets.map((name) => ({ name })) }),
  );
  using client = new Client([...endpoints]);
  const fill = (bucket: string, count: number, ttlMs?: number): Promise<void> =>
    forEachConcurrently(Array(count).keys(), 128, (number) =>
      client.put(bucket, keyOf(number), value, { ttlMs }),
    );
  await fill('jobs/queue', keys, 500);
  await fill('default/chat', 20);
  await fill('rows', keys / 2);
  const doomedKeys = Math.ceil((quota.operationsPerSecond * (rounds + 1) * (windowMs + 1_000)) / 1000);
  for (const index of endpoints.keys()) await fill(`old/${index}`, Math.ceil(doomedKeys / endpoints.length));

  notify('warming up');
  // At the measured rate, V8 would still be compiling during the rounds.
  const warm = AbortSignal.timeout(warmUpMs);
  await forEachConcurrently(Array(8).keys(), 8, async (worker) => {
    for (let number = worker; !warm.aborted; number += 8) {
      for (const request of Object.values(requests)) await request(client, number % 200);
      await client.delete('default', keyOf(number % 200));
    }
  });

  const other = new ClusterClient(endpoints, { timeoutMs: 10_000 });
  const measure = async (neighbor: Neighbor, durationMs: number) => {
    const [work, p99s] = await Promise.all([
      neighbor(other, AbortSignal.timeout(durationMs)),
      p99sOf(client, durationMs),
    ]);
    return { work, p99s };
  };
  const card = new Scorecard();
  try {
    const changes = buckets.map((bucket) => ({
      change: { $case: 'bucketQuota', value: { bucket, quota } } as const,
    }));
    await other.mutate(AccessServiceDefinition, 'changeAccess', ChangeAccessRequest.create({ changes }));
    for (const neighbor of Object.values(neighbors)) await measure(neighbor, windowMs);
    const sides = await alternating(Object.values(neighbors), rounds, (neighbor) =>
      measure(neighbor, windowMs),
    );
    card.figures = { sides };
    for (const [side, name] of [...Object.keys(neighbors).entries()].slice(1)) {
      const work = Math.min(...(sides[side] ?? []).map((round) => round.work));
      card.add(atLeast(`${name}: messages or deleted keys in the slowest round`, work, 1));
      for (const [kind, request] of Object.keys(requests).entries()) {
        const of = (index: number) => sides[index]?.map(({ p99s }) => ({ p99Ms: p99s[kind] as number }));
        const ratio = ratioOf('p99Ms', of(side), of(0));
        card.add(atMost(`${name}: p99 of a ${request} / p99 alone`, ratio.value, slowdownMax, ratio.detail));
      }
    }
  } finally {
    other.close();
  }
  return await card.conclude(session, 'tenants', options);
}

/** Returns the p99 of each kind of request, in milliseconds. Rejects if a request fails. */
function p99sOf(client: Client, durationMs: number): Promise<number[]> {
  return Promise.all(
    Object.values(requests).map(async (request, kind, { length }) => {
      const latencies = Array.from({ length: durationMs / intervalMs / length }, async (_, number) => {
        await sleep((number * length + kind) * intervalMs);
        const startMs = performance.now();
        await request(client, number);
        return performance.now() - startMs;
      });
      const sorted = (await Promise.all(latencies)).sort((a, b) => a - b);
      return sorted[Math.floor(0.99 * sorted.length)] as number;
    }),
  );
}

function scanning(workers: number, pauseMs: number, request: ScanRequest): Neighbor {
  return async (client, stop) => {
    let messages = 0;
    await forEachConcurrently(Array(workers).keys(), workers, async (worker) => {
      const endpoint = client.endpoints[worker % client.endpoints.length] as string;
      for (await sleep((worker * pauseMs) / workers); !stop.aborted; await pause(pauseMs, stop)) {
        try {
          for await (const _ of client.stream(endpoint, KeyValueServiceDefinition, 'scan', [request], {
            stop,
          }))
            messages++;
        } catch (error) {
          if (asFailure(error).quotaWaitMs === undefined) throw error;
        }
      }
    });
    return messages;
  };
}

/** Runs a deletion on each node, so that it uses every node's share of the quota. */
async function deleting(client: ClusterClient, stop: AbortSignal): Promise<number> {
  const stopped = once(stop, 'abort');
  let deleted = 0;
  await forEachConcurrently(client.endpoints.entries(), client.endpoints.length, ([index, endpoint]) =>
    client.at(endpoint, true, async ({ call }) => {
      const request = StartDeleteRequest.create({ range: { bucket: 'old', group: Buffer.from(`${index}`) } });
      let { operation } = await call(OperationServiceDefinition, 'startDelete', request);
      for (await stopped; operation?.state === LongRunning_State.STATE_RUNNING; await sleep(20))
        ({ operation } = await call(OperationServiceDefinition, 'cancelOperation', { id: operation.id }));
      deleted += operation?.counters['keys_deleted'] ?? 0;
    }),
  );
  return deleted;
}

function keyOf(number: number): string {
  return String(number).padStart(8, '0');
}
