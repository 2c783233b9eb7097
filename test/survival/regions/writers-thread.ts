/** The worker thread behind `Writers`. Each region's clients call only that region's nodes, at the bucket's default levels. */

import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { Client, KindredError } from '../../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../../src/env/async.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { Loops } from '../../support/loops.ts';
import type { Write } from './journal.ts';
import { bucket, valuesOf } from './key-states.ts';
import type { WritersCommand, WritersPlan } from './writers.ts';

const writersPerRegion = 4;
const pauseMsMax = 40;
const setSizeMax = 16;
/** Unlike the other keys, each of these adds to the time that the final checks take. */
const writeOnceShare = 0.04;

const plan = workerData as WritersPlan;
const random = new SeededRandom(plan.seed);
// A retry can apply an increment twice, which would make the sums inexact.
const clients = new Map(
  Object.entries(plan.endpoints).map(([region, endpoints]) => [
    region,
    new Client(endpoints, { attempts: 1 }),
  ]),
);
/** Writes are added when they end. */
const journal: Write[] = [];
let written = 0;
let loops: Loops | undefined;

parentPort?.on('message', async (command: WritersCommand) => {
  await execute(command);
  parentPort?.postMessage(journal.splice(0));
});

async function execute(command: WritersCommand): Promise<void> {
  switch (command.kind) {
    case 'put':
    case 'delete':
      return await forEachConcurrently(command.keys, 16, async (key) => {
        await untilApplied(() => overwrite(command.region, key, command.kind));
      });
    case 'start': {
      const regions = command.regions.flatMap((region) => Array<string>(writersPerRegion).fill(region));
      loops = new Loops(regions.length, async (writer) => {
        await writeOne(regions[writer] as string, random.below(command.keys)).catch(unlessReadFailed);
        await sleep(1 + random.below(pauseMsMax));
      });
      return;
    }
    case 'stop':
      return await loops?.stop();
    case 'collect':
      return;
  }
}

async function writeOne(region: string, number: number): Promise<unknown> {
  const client = clients.get(region) as Client;
  if (random.below(100) < 100 * writeOnceShare) return await overwrite(region, `once-${written++}`, 'put');
  const choice = random.below(10);
  if (choice < 6) return await overwrite(region, `value-${number}`, choice < 4 ? 'put' : 'delete');
  if (choice < 8) {
    const [key, amount] = [`counter-${number}`, 1 + random.below(1_000)];
    return await record({ region, key, amount }, client.counter(bucket, key).add(amount));
  }
  const key = `set-${number}`;
  const set = client.set(bucket, key);
  const members = [...(await set.values())];
  const member = members[random.below(setSizeMax)];
  if (member !== undefined) return await record({ region, key, removes: [member] }, set.delete(member));
  const adds = `${region}-${written++}`;
  return await record({ region, key, adds }, set.add(adds));
}

/** Reads the key, and supersedes exactly the values that the read returned. */
async function overwrite(region: string, key: string, kind: 'put' | 'delete'): Promise<boolean> {
  const client = clients.get(region) as Client;
  const read = await client.get(bucket, key);
  const write = { region, key, removes: valuesOf(read) };
  const { context } = read;
  // Without a context, a write would supersede values that this client never saw.
  const causality = context.bytes.length === 0 ? ({ blind: 'ADD_SIBLING' } as const) : { context };
  if (kind === 'delete')
    return write.removes.length === 0 || (await record(write, client.delete(bucket, key, causality)));
  const adds = `${region}-${written++}`;
  return await record({ ...write, adds }, client.put(bucket, key, adds, causality));
}

/** Returns true if the write was applied. */
async function record(write: Omit<Write, 'outcome'>, call: Promise<unknown>): Promise<boolean> {
  const outcome = await call.then(
    () => 'applied' as const,
    (error: unknown) => {
      if (!(error instanceof KindredError) || error.code === 'INVALID_ARGUMENT') throw error;
      // A write that failed has not met its level, even if a replica applied it.
      return error.outcome === 'NOT_APPLIED' ? 'not-applied' : 'unknown';
    },
  );
  journal.push({ ...write, outcome });
  return outcome === 'applied';
}

async function untilApplied(write: () => Promise<boolean>): Promise<void> {
  const giveUpMs = performance.now() + 120_000;
  while ((await write().catch(unlessReadFailed)) !== true) {
    if (performance.now() > giveUpMs) throw new Error('a key stayed unwritable for two minutes');
    await sleep(pauseMsMax);
  }
}

/** A failed read only skips a write. The campaigns check that enough writes succeeded. */
function unlessReadFailed(error: unknown): void {
  if (!(error instanceof KindredError) || error.code === 'INVALID_ARGUMENT') throw error;
}
