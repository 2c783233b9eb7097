/** Times listings, counts and prefix deletes in Kindred and in etcd. The calls alternate between the stores. */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { settled } from '../../test/support/clusters/settled.ts';
import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import { type Caller, timeCall } from '../calls/call.ts';
import { type InterfaceName, openCaller, supports } from '../calls/callers.ts';
import { untilIdle } from '../profiling/server-usage.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { atMost } from '../report/results.ts';
import { alternating } from '../report/rounds.ts';
import type { Scorecard } from '../report/scorecard.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { startMachines } from '../targets/cluster-machines.ts';

export interface TableOptions {
  readonly clients: readonly InterfaceName[];
  readonly buckets: readonly string[];
  /** The size of the large prefix. */
  readonly keys: number;
  readonly nodes: number;
  readonly shards: number;
  readonly commit?: string | undefined;
  readonly rounds: number;
}

interface Row {
  readonly name: 'keys' | 'values' | 'count' | 'delete-prefix';
  readonly limit?: number;
  readonly title: string;
  /** The number of keys under the row's prefix. */
  readonly keys: number;
  /** The highest acceptable time, as a multiple of etcd's. */
  readonly target: number;
}

/** A bucket in one cluster. */
interface Store {
  readonly name: string;
  readonly bucket: string;
  readonly cluster: Cluster;
  readonly filler: Caller;
}

interface Column {
  readonly store: Store;
  readonly client: InterfaceName;
  readonly caller: Caller;
}

const ownName = 'this checkout';
const valueBytes = 100;
/** Rows with more keys than this run fewer rounds. */
const smallKeysMax = 1_000;

function rowsOf(keys: number): readonly Row[] {
  const many = whole(keys);
  return [
    { title: 'List an empty prefix', name: 'keys', keys: 0, target: 3 },
    { title: 'List 20 values', name: 'values', keys: 20, target: 3 },
    { title: `List the first 100 of ${many} keys`, name: 'keys', keys, limit: 100, target: 1 },
    { title: 'List 1,000 values', name: 'values', keys: 1_000, target: 4 },
    { title: `List ${many} keys`, name: 'keys', keys, target: 2 },
    { title: `List ${many} values`, name: 'values', keys, target: 3 },
    { title: `Count ${many} keys`, name: 'count', keys, target: 8 },
    { title: 'Delete 1,000 keys by prefix', name: 'delete-prefix', keys: 1_000, target: 20 },
    { title: `Delete ${many} keys by prefix`, name: 'delete-prefix', keys, target: 8 },
  ];
}

export async function measureTable(session: Session, card: Scorecard, options: TableOptions): Promise<void> {
  using stack = new DisposableStack();
  const columns = await openColumns(session, options, stack);
  const stores = [...new Set(columns.map(({ store }) => store))];
  const rows = rowsOf(options.keys);
  for (const store of stores) {
    notify(`filling ${store.name} ${store.bucket}`);
    for (const keys of new Set(rows.map((row) => row.keys))) await fill(store, `listed-${keys}/`, keys);
  }
  const cells: string[][] = [];
  let deletions = 0;
  for (const row of rows) {
    notify(row.title);
    const time = async ({ store, client, caller }: Column): Promise<number> => {
      if (!supports(client, row.name)) return Number.NaN;
      const prefix = row.name === 'delete-prefix' ? `deleted-${deletions++}/` : `listed-${row.keys}/`;
      if (row.name === 'delete-prefix') await fill(store, prefix, row.keys);
      const call = { name: row.name, bucket: store.bucket, prefix, number: row.limit };
      return await timeCall(caller, call, row.limit ?? row.keys);
    };
    const [warmUps, rounds] = roundsOf(row, options.rounds);
    const times = await alternating(columns, warmUps + rounds, time);
    const medians = times.map((each) => median(each.slice(warmUps)));
    const etcdMs = medians[columns.findIndex(({ store }) => store.name === 'etcd')];
    for (const [at, { store, client }] of columns.entries()) {
      const ms = medians[at] as number;
      if (Number.isNaN(ms)) continue;
      const ratio = etcdMs === undefined ? '' : (ms / etcdMs).toFixed(1);
      cells.push([row.title, [store.name, store.bucket, client].join(', '), ms.toFixed(1), ratio]);
      // The targets apply to the Go libraries, and to clusters of the same size.
      const hasTarget = store.name === ownName && client === 'go' && options.nodes * options.shards === 3;
      if (!hasTarget || etcdMs === undefined) continue;
      const detail = `${ms.toFixed(1)} vs. ${etcdMs.toFixed(1)} ms`;
      card.add(atMost(`${row.title}, ${store.bucket}: time / etcd`, ms / etcdMs, row.target, detail));
    }
  }
  say(`\n${columnTable(['', 'store, bucket, client', 'ms', '/ etcd'], cells)}`);
  card.figures = { table: cells };
}

/** Returns the numbers of unmeasured and measured rounds. */
function roundsOf({ name, keys, limit = keys }: Row, rounds: number): [number, number] {
  const few = Math.ceil(rounds / 4);
  if (name === 'delete-prefix') return keys > smallKeysMax ? [0, 1] : [few, few];
  return limit > smallKeysMax ? [1, few] : [rounds, rounds];
}

async function fill({ bucket, cluster, filler }: Store, prefix: string, keys: number): Promise<void> {
  await timeCall(filler, { name: 'fill', bucket, prefix, number: keys, bytes: keys * valueBytes }, keys);
  await untilIdle(cluster, keys > smallKeysMax ? 10 : 1);
}

async function openColumns(
  session: Session,
  options: TableOptions,
  stack: DisposableStack,
): Promise<Column[]> {
  const columns: Column[] = [];
  const etcd = await session.cluster('etcd');
  if (etcd !== undefined) {
    const caller = stack.use(await openCaller('etcd', etcd));
    columns.push({
      store: { name: 'etcd', bucket: '-', cluster: etcd, filler: caller },
      client: 'go',
      caller,
    });
  }
  for (const commit of new Set([undefined, options.commit])) {
    const name = commit ?? ownName;
    const cluster = await session.own(`table of ${name}`, () => start(session, { ...options, commit }));
    const filler = stack.use(await openCaller('go', cluster));
    const stores = options.buckets.map((bucket) => ({ name, bucket, cluster, filler }));
    for (const client of options.clients) {
      const caller = client === 'go' ? filler : stack.use(await openCaller(client, cluster));
      columns.push(...stores.map((store) => ({ store, client, caller })));
    }
  }
  return columns;
}

async function start(
  session: Session,
  { nodes, shards, commit, ...options }: TableOptions,
): Promise<Cluster> {
  const { engine } = session;
  const hash = commit === undefined ? undefined : await hashOf(commit);
  const directory = join(session.directory, `table-${hash ?? 'kindred'}`);
  const buckets = otherBucketTypes.filter(({ name }) => options.buckets.includes(name));
  const shared = { directory, engine, buckets, ...(hash && { checkout: await checkoutOfRelease(hash) }) };
  await mkdir(directory);
  if (shards > 1) return await startMachines({ ...shared, machines: nodes, shards });
  const cluster = await startKindred({ ...shared, nodes, settings: ['http.api=true'] });
  await settled(cluster.nodes ?? []);
  return cluster;
}
