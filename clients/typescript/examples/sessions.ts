/**
 * A session reads its own writes at consistency level ONE, no matter which node responds.
 *
 *     node sessions.ts 127.0.0.1:7400 127.0.0.1:7401 127.0.0.1:7402
 */

import { Client } from 'kindred-db-client';

const endpoints = process.argv.length > 2 ? process.argv.slice(2) : ['127.0.0.1:7400'];
const client = new Client(endpoints, { read: { consistency: 'ONE' }, write: { consistency: 'ONE' } });

const session = client.session();
for (let step = 1; step <= 20; step++) {
  await session.put('default', 'progress', `step ${step}`);
  const seen = await session.get('default', 'progress');
  if (seen.state !== 'found' || seen.value.text() !== `step ${step}`)
    throw new Error('the read returned a stale value');
}
console.log('20 reads at ONE, each saw the write before it');

// You can send a context to another process as text. A read with it returns a state that is at least as recent.
const { context } = await session.put('default', 'progress', 'done');
const elsewhere = await client.get('default', 'progress', { minContext: context });
console.log(elsewhere.state === 'found' && elsewhere.value.text());

client.close();
