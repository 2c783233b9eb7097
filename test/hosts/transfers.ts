/** Counts the bytes that each kind of transfer moves over a narrow link. A transfer that takes slowness for failure sends its data again. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { forEachConcurrently } from '../../src/env/async.ts';
import { Application, clientLanguages } from './application.ts';
import { Host, ready } from './host.ts';
import { beginSuite, endSuite, eventually, step } from './suite.ts';

const megabitsPerSecond = 10;
const ratioMax = 1.5;

beginSuite();
const machines = [1, 2, 3, 4].map((number) => new Host(`db${number}`, number));
const [db1, db2, db3, db4] = machines as [Host, Host, Host, Host];
const app = new Host('app', 8);
const desk = new Host('desk', 9);
desk.write('.profile', 'export KINDRED_ENDPOINT=10.0.0.1:7400\n');
for (const host of [db3, db4, app]) host.narrow(megabitsPerSecond);

const founders = '--member n1@10.0.0.1 --member n2@10.0.0.2 --member n3@10.0.0.3';
const joining = '--join 10.0.0.1 --member n4@10.0.0.4';
const start = (machine: Host, flags: string): Promise<void> =>
  machine.serve(
    `kindred server --insecure --data /var/lib/kindred --node ${machine.name.replace('db', 'n')} ${flags}`,
  );
const connection = { url: 'kindred://10.0.0.1,10.0.0.2', timeoutMs: 60_000 };
const wasteful: string[] = [];

type Entries = readonly (readonly [key: string, value: Buffer])[];

/** The values are random, so that nothing can compress them. */
async function fill(prefix: string, count: number, bytes: number): Promise<Entries> {
  const entries = Array.from({ length: count }, (_, index) => [prefix + index, randomBytes(bytes)] as const);
  const writer = await Application.start(desk, 'go', { ...connection, attempts: 10 });
  await forEachConcurrently(entries, 3, ([key, value]) => writer.put('default', key, value));
  await writer.end();
  return entries;
}

async function measure(
  name: string,
  host: Host,
  entries: Entries,
  transfer: () => Promise<unknown>,
): Promise<void> {
  const needed = entries.reduce((sum, [, value]) => sum + value.length, 0);
  const before = host.bytesMoved();
  await step(name, transfer);
  const ratio = (host.bytesMoved() - before) / needed;
  console.log(`           The link moved ${ratio.toFixed(2)} times the ${needed / 1e6} MB that were needed.`);
  assert.ok(ratio >= 1, 'the transfer is incomplete');
  if (ratio > ratioMax) wasteful.push(name);
}

async function hintsDrained(): Promise<void> {
  for (const machine of [db1, db2])
    await eventually(async () => assert.equal((await machine.metrics()).sum('kindred_hints_pending'), 0));
}

// At first, the hints expire quickly, so that only a repair can deliver the writes that n3 misses.
await Promise.all(
  [db1, db2, db3].map((machine) => start(machine, `${founders} --set hints.age_ms_max=1000`)),
);
await desk.run('kindred cluster init');
await ready(db1, db2, db3);
await db3.stop();
const large = await fill('video', 8, 1_000_000);
const stored = [...large, ...(await fill('photo', 100, 100_000))];

for (const language of clientLanguages) {
  const reader = await Application.start(app, language, connection);
  await measure(`large gets in ${language}`, app, large, () =>
    forEachConcurrently(large, 4, ([key, value]) => reader.assertValue('default', key, value)),
  );
  await reader.end();
}

await hintsDrained();
await Promise.all([db1, db2].map((machine) => machine.stop().then(() => start(machine, founders))));
await measure('a repair', db3, stored, async () => {
  await start(db3, founders);
  await ready(db1, db2, db3);
  await desk.run('kindred repair --watch');
});

// The new node replaces n3, so it needs every key exactly once.
await measure('a join', db4, stored, async () => {
  await start(db4, joining);
  const plan = await eventually(() => desk.run('kindred cluster plan --replace n3=n4'));
  await desk.run(`kindred cluster apply ${/^plan (\w+)/.exec(plan)?.[1]} --watch`);
});

await db4.stop();
await measure('hints', db4, await fill('scan', 100, 250_000), async () => {
  await start(db4, joining);
  await hintsDrained();
});

for (const language of clientLanguages) {
  const writer = await Application.start(app, language, connection);
  const uploads = large.slice(0, 4);
  await measure(`large puts in ${language}`, app, uploads, () =>
    Promise.all(uploads.map(([key, value]) => writer.put('default', `${language}-${key}`, value))),
  );
  await writer.end();
}

assert.deepEqual(
  wasteful,
  [],
  `these moved more than ${ratioMax} times what they needed: ${wasteful.join(', ')}`,
);
endSuite();
