/** Runs the calls that listers.ts describes. */

import { createInterface } from 'node:readline';
import { Client } from '../../clients/typescript/src/index.ts';

const client = new Client(process.argv[2] ?? '', { timeoutMs: 600_000 });

async function call(
  name: string,
  bucket: string,
  prefix: string,
  limit: number | undefined,
): Promise<number> {
  if (name === 'count') return await client.count(bucket, { prefix });
  if (name === 'delete') return (await client.deletePrefix(bucket, prefix)).deleted;
  let rows = 0;
  for await (const _ of client[name === 'keys' ? 'scan' : 'scanValues'](bucket, { prefix, limit })) rows++;
  return rows;
}

for await (const line of createInterface({ input: process.stdin })) {
  const [name = '', bucket = '', prefix = '', limit] = line.split(' ');
  const startMs = performance.now();
  const keys = await call(name, bucket, prefix, Number(limit) || undefined);
  process.stdout.write(`${keys} ${performance.now() - startMs}\n`);
}
client.close();
