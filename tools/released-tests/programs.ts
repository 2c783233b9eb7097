/**
 * Runs small programs with a release's TypeScript client and HTTP, first against that release's server and then against the current one.
 * Both must give the same result. Add a program for behavior that users rely on, but that the release's own tests don't cover.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import type * as Library from '../../clients/typescript/src/index.ts';
import { softwareVersion } from '../../src/config/software-version.ts';
import { quickFlags, RealCluster } from '../../test/support/clusters/real-cluster.ts';
import { checkoutOfRelease, previousCommit, previousRelease } from '../releases.ts';
import { importFrom, requireVersion } from './checkout.ts';
import type { Outcome } from './outcome.ts';

/** Each run of a program has its own key, which the HTTP API serves at `url`. */
interface Target {
  readonly client: Library.Client;
  readonly bucket: string;
  readonly key: string;
  readonly url: string;
}

type Program = (target: Target) => Promise<unknown>;

const buckets = [{ name: 'default' }, { name: 'latest', conflict_policy: 'last-write-wins' }];
const flags = [...quickFlags, '--set', 'http.api=true'];

/** Reads a map of the counters in `read`, adds to those in `later`, and deletes the map with the read's context. */
function deleteOfCounters(read: readonly string[], later: readonly string[]): Program {
  return async ({ client, bucket, key, url }) => {
    const counter = (name: string): Library.Counter => client.counter(bucket, key, { path: [name] });
    for (const name of read) await counter(name).add(7);
    const { headers } = await fetch(url);
    const context = { 'Kindred-Context': `${headers.get('Kindred-Context')}` };
    for (const name of later) await counter(name).add(2);
    const { status } = await fetch(url, { method: 'DELETE', headers: context });
    const counts = await Promise.all([...new Set([...read, ...later])].map((name) => counter(name).value()));
    return `status ${status}, counts ${counts.join(' ')}`;
  };
}

const programs: Readonly<Record<string, Program>> = {
  'delete an unchanged map': deleteOfCounters(['monday', 'tuesday'], []),
  'delete a map that has gained a counter': deleteOfCounters(['monday'], ['tuesday']),
  'delete a map whose only counter has changed': deleteOfCounters(['monday'], ['monday']),
  'delete a map in which one of two counters has changed': deleteOfCounters(
    ['monday', 'tuesday'],
    ['tuesday'],
  ),
};

export async function comparePrograms(only: string): Promise<Outcome[]> {
  const checkout = await checkoutOfRelease(previousCommit);
  const { Client } = await importFrom<typeof Library>(checkout, 'clients/typescript/src/index.ts');
  const chosen = Object.entries(programs).filter(([name]) => name.includes(only));
  const resultsOf = async (version: string, server?: string): Promise<unknown[][]> => {
    await using cluster = await RealCluster.start({ nodes: 1, buckets, flags, checkout: server });
    await requireVersion(cluster.node(0), version);
    using client = new Client([cluster.node(0).address], { timeoutMs: 60_000 });
    const run = (program: Program, bucket: string, key: string): Promise<unknown> =>
      program({ client, bucket, key, url: `${cluster.node(0).httpOrigin}/v1/buckets/${bucket}/keys/${key}` });
    return await Promise.all(
      chosen.map(([, program], index) =>
        Promise.all(buckets.map(({ name }) => run(program, name, `k${index}`))),
      ),
    );
  };
  const before = await resultsOf(previousRelease, checkout);
  const after = await resultsOf(softwareVersion);
  return chosen.map(([test], index): Outcome => {
    if (isDeepStrictEqual(before[index], after[index])) return { test, kind: 'passed' };
    return { test, kind: 'failed', failure: `${inspect(before[index])} became ${inspect(after[index])}` };
  });
}
