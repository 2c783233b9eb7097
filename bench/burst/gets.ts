/** Sends the gets that main.ts measures. */

import { createInterface } from 'node:readline';
import { Client } from '../../clients/typescript/src/index.ts';

const client = new Client(process.argv[2] ?? '', { timeoutMs: 120_000 });
for await (const line of createInterface({ input: process.stdin })) {
  const callers = Number(line);
  const caller = async (_: unknown, first: number): Promise<void> => {
    for (let key = first; key < 10_000; key += callers) await client.get('default', `${key}`);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  console.log();
}
client.close();
