/** `bench expiry` checks that the disk usage of a cache levels off, although every write creates a new key. */

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../clients/typescript/src/index.ts';
import { diskBytes } from '../../test/support/disk-bytes.ts';
import { whole } from '../report/format.ts';
import { atMost } from '../report/results.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session } from '../session.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';

export interface ExpiryOptions {
  readonly minutes: number;
  /** Puts per second, which are spread evenly over the bucket types. */
  readonly rate: number;
}

const valueBytes = 10_000;
const ttlMs = 60_000;
const buckets = ['default', ...otherBucketTypes.map(({ name }) => name)];
/** The targets, in minutes' worth of writes. */
const usageMax = 10;
const growthMax = 2;

/** Returns exit code 1 if a put failed or a target was missed. */
export async function runExpiry(session: Session, { minutes, rate }: ExpiryOptions): Promise<number> {
  const directory = join(session.directory, 'expiry');
  const { endpoints } = await session.own('expiry', () =>
    startKindred({ directory, engine: session.engine, buckets: otherBucketTypes }),
  );
  using client = new Client([...endpoints]);
  const errors: string[] = [];
  const put = (number: number): Promise<unknown> =>
    client
      .put(buckets[number % buckets.length] as string, `page/${number}`, randomBytes(valueBytes), { ttlMs })
      .catch((error: unknown) => errors.push(String(error)));
  const usages: number[] = [];
  const startMs = performance.now();
  for (let second = 1; second <= minutes * 60; second++) {
    await Promise.all(Array.from({ length: rate }, (_, index) => put(second * rate + index)));
    // Every node stores every value.
    const nodeBytes = diskBytes(directory) / endpoints.length;
    usages.push(nodeBytes / (60 * rate * valueBytes));
    if (second % 30 === 0) notify(`${second} s: ${whole(nodeBytes / 2 ** 20)} MiB per node`);
    await sleep(Math.max(0, startMs + second * 1_000 - performance.now()));
  }
  const [first = 0, middle = 0, last = 0] = [0, 1, 2].map((third) =>
    Math.max(...usages.slice((third * usages.length) / 3, ((third + 1) * usages.length) / 3)),
  );
  const card = new Scorecard();
  card.figures = { usages };
  card.add(
    atMost('peak disk usage, in minutes of writes', Math.max(first, middle, last), usageMax),
    atMost('growth of the peak in the last third, in minutes of writes', last - middle, growthMax),
    atMost('duration / planned duration', (performance.now() - startMs) / (minutes * 60_000), 1.05),
  );
  card.expectNoErrors('puts', [{ failures: errors.length, firstError: errors[0] ?? '' }]);
  return await card.conclude(session, 'expiry', { minutes, rate });
}
