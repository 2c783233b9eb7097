import type { Client } from '../../../clients/typescript/src/index.ts';
import { until } from '../clusters/real-cluster.ts';

/**
 * Creates the linearizable bucket `locks`, and waits until every node has the map that lists its voting stores. A new cluster creates
 * that map in the background, and a request that overlaps a map change has extra spans for its retries.
 */
export async function awaitFinalMap(client: Client): Promise<void> {
  await client.ensureBucket('locks', { conflictPolicy: 'LINEARIZABLE' });
  await until(async () => {
    await client.put('locks', 'first', 'v');
    await client.get('default', 'first', { consistency: 'ALL' });
    return true;
  });
}
