/** Runs the calls that call.ts describes. */

import { createInterface } from 'node:readline';
import { type Bucket, bytesCodec, Client } from '../../clients/typescript/src/index.ts';
import { type CallName, type Implementations, localCaller, type Work } from './call.ts';

const client = new Client(process.argv[2] ?? '', { timeoutMs: 600_000 });

function typed({ bucket }: Work): Bucket<Uint8Array> {
  return client.bucket(bucket, { codec: bytesCodec });
}

function sizeOf(value: Uint8Array | undefined): number {
  return value?.length ?? 0;
}

function totalOf(values: readonly (Uint8Array | undefined)[]): number {
  return values.reduce((sum, value) => sum + sizeOf(value), 0);
}

async function drain<Row>(rows: AsyncIterable<Row>, figureOf = (_: Row) => 1): Promise<number> {
  let sum = 0;
  for await (const row of rows) sum += figureOf(row);
  return sum;
}

const calls: Implementations<undefined> = {
  get: (work) => typed(work).get(work.key).then(sizeOf),
  has: (work) => typed(work).has(work.key).then(Number),
  put: (work) =>
    typed(work)
      .put(work.key, work.value)
      .then(() => 1),
  delete: (work) =>
    typed(work)
      .delete(work.key)
      .then(() => 1),
  take: (work) => typed(work).take(work.key).then(sizeOf),
  touch: (work) => typed(work).touch(work.key, { ttlMs: 86_400_000 }).then(Number),
  update: (work) =>
    typed(work)
      .update(work.key, () => work.value)
      .then(() => 1),
  'put-if-absent': (work) => typed(work).putIfAbsent(work.key, work.value).then(Number),
  'compare-and-set': async ({ bucket, key, number, value }) =>
    Number((await client.compareAndSet(bucket, key, { revision: number }, value)).applied),
  'get-many': (work) => typed(work).getMany(work.keys()).then(totalOf),
  'get-together': async (work) =>
    totalOf((await typed(work).getTogether(work.keys())).map(({ value }) => value)),
  'put-many': (work) =>
    typed(work)
      .putMany(work.entries())
      .then(() => work.number),
  'delete-many': (work) =>
    typed(work)
      .deleteMany(work.keys())
      .then(() => work.number),
  async pipeline(work) {
    const pipeline = client.pipeline();
    const puts: Promise<unknown>[] = [];
    for (const [key, value] of work.entries()) {
      await pipeline.ready;
      puts.push(pipeline.put(work.bucket, key, value));
    }
    await Promise.all([...puts, pipeline.close()]);
    return puts.length;
  },
  async transact(work) {
    const transaction = client.transaction(work.bucket);
    for (const [key, value] of work.entries()) transaction.check(key, 'absent').put(key, value);
    return (await transaction.commit()).revisions.length;
  },
  add: ({ bucket, key }) => client.counter(bucket, key).add(1).then(Number),
  'add-field': ({ bucket, key }) =>
    client
      .counter(bucket, key, { path: ['0'] })
      .add(1)
      .then(Number),
  'add-members': (work) =>
    client
      .set(work.bucket, work.key)
      .add(...work.members())
      .then(() => work.number),
  members: async ({ bucket, key }) => (await client.set(bucket, key).values()).size,
  assign: ({ bucket, key, value }) =>
    client
      .register(bucket, key)
      .assign(value)
      .then(() => 1),
  async lock(work) {
    const lock = await client.lock(work.bucket, work.prefix);
    let held = Number(lock.isHeld);
    if (work.number > 0) {
      const transaction = client.transaction(work.bucket).attachTo(lock);
      for (const [key, value] of work.entries()) transaction.put(key, value);
      held += (await transaction.commit()).revisions.length;
    }
    await lock.release();
    return held;
  },
  async watch({ bucket, prefix }) {
    let changes = 0;
    for await (const { kind } of client.watch(bucket, { prefix, includeCurrent: true })) {
      if (kind === 'synced') break;
      if (kind === 'change') changes++;
    }
    return changes;
  },
  async notify(work) {
    for await (const event of typed(work).watch(work.prefix)) {
      if (event.kind === 'change') return sizeOf(event.value);
      if (event.kind !== 'synced') continue;
      work.restartClock();
      await typed(work).put(work.key, work.value);
    }
    return 0;
  },
  async mirror(work) {
    const mirror = await typed(work).mirror(work.prefix);
    const entries = mirror.entries();
    mirror.close();
    return totalOf(entries.map(({ value }) => value));
  },
  list: (work) => drain(typed(work).list(work.prefix), ({ value }) => value.length),
  keys: ({ bucket, prefix, number }) => drain(client.scan(bucket, { prefix, limit: number || undefined })),
  values: ({ bucket, prefix, number }) =>
    drain(client.scanValues(bucket, { prefix, limit: number || undefined })),
  folders: (work) => drain(typed(work).children(work.prefix)),
  count: ({ bucket, prefix }) => client.count(bucket, { prefix }),
  'delete-prefix': async ({ bucket, prefix }) => (await client.deletePrefix(bucket, prefix)).deleted,
  history: async (work) => totalOf((await typed(work).history(work.key)).entries.map(({ value }) => value)),
  'get-at': (work) => typed(work).getAt(work.key, String(work.number)).then(sizeOf),
  revert: async ({ bucket, key }) => Number((await client.revert(bucket, key)).outcome === 'RESTORED'),
  'revert-prefix': async ({ bucket, prefix, number }) =>
    (await client.revertPrefix(bucket, prefix, { to: new Date(number) })).restored,
};

const caller = localCaller(calls, undefined);
for await (const line of createInterface({ input: process.stdin })) {
  const [name, bucket = '', prefix = '', number, bytes] = line.split(' ');
  const call = { name: name as CallName, bucket, prefix, number: Number(number), bytes: Number(bytes) };
  process.stdout.write(`${(await caller.run(call)).join(' ')}\n`);
}
client.close();
