/** Turns the saved results into the table of each section of the performance page. The page lists the commands that produce them. */

import type { CassandraRow } from '../commands/cassandra.ts';
import { bucketTypes, type Comparison, workloads } from '../commands/coordination.ts';
import type { NodesPoint } from '../commands/nodes.ts';
import type { ScaleOptions } from '../commands/scale.ts';
import type { Line } from '../real-clients/tables.ts';
import { whole } from '../report/format.ts';
import type { Table } from './page.ts';
import { inUnit, percent, type SavedRun, testTable, withMargin } from './saved-run.ts';

export type Section = (run: SavedRun) => Table;
type CoordinationRun = SavedRun<{ figures: readonly Comparison[] }>;

const [micros, ms, seconds, mib] = [inUnit('µs'), inUnit('ms'), inUnit('s'), inUnit('MiB')];

const ratioCell = (ratio: Comparison['timesEtcd']['default']): string =>
  ratio === undefined ? '' : withMargin(ratio);

const comparedWithEtcd: Section = (run) => [
  ['Workload', 'Clients', 'etcd per second', 'Default bucket', 'Last-write-wins', 'Linearizable'],
  ...(run as CoordinationRun).figures.map((row) => [
    row.title,
    String(row.clients),
    whole(row.etcdPerSecond),
    ...bucketTypes.map((bucket) => ratioCell(row.timesEtcd[bucket])),
  ]),
];

const comparedWithCassandra: Section = (run) => [
  ['Workload', 'Callers', 'Cassandra per second', 'Default bucket', 'Last-write-wins'],
  ...(run as SavedRun<{ figures: readonly CassandraRow[] }>).figures.map((row) => [
    row.title,
    String(row.callers),
    whole(row.cassandraPerSecond),
    ...row.ratios.map(withMargin),
  ]),
];

const stubs: Section = (run) => [
  ['Figure', 'etcd', 'Default bucket', 'Last-write-wins'],
  ...(run as CoordinationRun).figures.map(({ title, etcdPerSecond, etcdP50Ms, timesEtcd }) => [
    title.replace(
      `${workloads.stub.title},`,
      etcdP50Ms === undefined ? 'Puts per second with' : 'Median latency at',
    ),
    etcdP50Ms === undefined ? whole(etcdPerSecond) : ms(etcdP50Ms),
    ...[timesEtcd.default, timesEtcd.lww].map(ratioCell),
  ]),
];

const fiveNodes: Section = (run) => [
  ['Keys of a transaction', 'Transactions per second'],
  ...(run as CoordinationRun).figures.map(({ title, perSecond }) => [
    title === workloads.group.title ? 'In one group' : 'Without a group',
    whole(perSecond.linearizable ?? Number.NaN),
  ]),
];

const latency: Section = (run) => [
  ['Call', 'Store', 'p50', 'p99', 'CPU per call'],
  ...(run as SavedRun<{ lines: readonly Line[] }>).lines.map(({ workload, store, median }) => [
    workload.startsWith('get') ? 'Get' : 'Put',
    store === 'etcd' ? store : 'Kindred',
    ...[median.p50Ms, median.p99Ms].map(ms),
    micros(median.serverMicros),
  ]),
];

const moreNodes: Section = (run) => [
  ['Nodes', 'CPU per put', 'CPU per get', 'Share of a core for an idle node'],
  ...(run as SavedRun<{ points: readonly NodesPoint[] }>).points.map((point) => [
    String(point.nodes),
    ...Object.values(point.cpuMicros).map(micros),
    `${(point.idleMsPerSecond / 10).toFixed(1)}%`,
  ]),
];

const moreData: Section = (run) => {
  const keys = Math.max(...(run as SavedRun<{ options: ScaleOptions }>).options.sizes);
  return testTable(run, `One node with ${whole(keys)} keys`, [
    ['Peak anonymous memory', /peak MiB/, mib],
    ['Gets per second after a cold start', /: cold gets/, whole],
    ['Gets per second in a steady state', /: steady gets/, whole],
    ['Puts per second after a cold start', /: cold puts/, whole],
    ['Puts per second in a steady state', /: steady puts/, whole],
    ['Time until the node is ready after `kill -9`', /until ready/, seconds],
  ]);
};

const faults: Section = (run) =>
  testTable(run, 'Share of the healthy rate after the first second', [
    ['Gets and puts with a frozen process', /freeze: (get|put) rate/, percent],
    ['Eight kinds of writes, including transactions, with a hung disk', /three endpoints: .* rate/, percent],
    ['The same writes, sent only to the faulty node', /one endpoint: .* rate/, percent],
  ]);

/** The keys are the page's headings. */
export const sections: Readonly<Record<string, Section>> = {
  'Compared with etcd': comparedWithEtcd,
  'Compared with Cassandra': comparedWithCassandra,
  'Puts through a generated stub': stubs,
  'Transactions on five nodes': fiveNodes,
  Latency: latency,
  'More nodes': moreNodes,
  'More data than memory': moreData,
  'One faulty node': faults,
};
