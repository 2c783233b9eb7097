/**
 * Checks the outcome of a failed write, and retries the write without applying it twice.
 *
 *     node errors.ts 127.0.0.1:7400
 */

import { Client, KindredError } from 'kindred-db-client';

const endpoints = process.argv.length > 2 ? process.argv.slice(2) : ['127.0.0.1:7400'];
const client = new Client(endpoints);

try {
  await client.put('no-such-bucket', 'order/17', 'paid');
} catch (error) {
  if (!(error instanceof KindredError)) throw error;
  switch (error.outcome) {
    case 'NOT_APPLIED':
      console.log(`nothing was written: ${error.reason}`);
      break;
    default:
      // The write may have been applied. Reusing its request ID makes the retry safe.
      await client.put('no-such-bucket', 'order/17', 'paid', { requestId: error.requestId });
  }
}

// You can also look up the outcome. Store the ID with the order, so that a restarted process can still do so.
const requestId = crypto.getRandomValues(new Uint8Array(16));
await client.put('default', 'order/17', 'paid', { requestId });
const outcome = await client.writeOutcome('default', 'order/17', requestId);
console.log(`order 17: ${outcome.state}`);

// Cancel an operation with an AbortSignal.
try {
  await client.get('default', 'order/17', { signal: AbortSignal.abort() });
} catch (error) {
  if (!(error instanceof KindredError)) throw error;
  console.log(`${error.name}: ${error.message}`);
}

client.close();
