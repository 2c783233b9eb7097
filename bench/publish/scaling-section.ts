/** The tables and the chart that show how throughput grows with the number of cores. */

import type { Point } from '../commands/scaling.ts';
import { whole } from '../report/format.ts';
import { inUnit, type SavedRun, type Section, times } from './saved-run.ts';

const operations = ['get', 'put'] as const;
/** The cluster that the estimate is for, and the share of its cores that requests may use. */
const estimate = { cores: 16 * 16, busyShare: 0.7 };

export const scalingSection: Section = {
  image: 'scaling.svg',
  tables(runs) {
    const clusters = clustersOf(runs);
    const kindred = clusters.filter(({ get }) => get.cluster.system === 'kindred');
    const largest = kindred.filter((each) => coresOf(each) === Math.max(...kindred.map(coresOf)));
    return [
      [
        [
          'Cluster',
          'Cores',
          'Gets per second',
          'Relative',
          'CPU per get',
          'Puts per second',
          'Relative',
          'CPU per put',
        ],
        ...clusters.map((each) => [
          nameOf(each),
          String(coresOf(each)),
          ...operations.flatMap((operation) => {
            const { perSecond, relative, cpuMicros } = each[operation];
            return [whole(perSecond), times(relative), inUnit('µs')(cpuMicros)];
          }),
        ]),
      ],
      [
        ['If a call costs as much as on', 'Estimated gets per second', 'Estimated puts per second'],
        ...largest.map((each) => [
          nameOf(each),
          ...operations.map((operation) => {
            const perSecond = (estimate.cores * estimate.busyShare * 1e6) / each[operation].cpuMicros;
            return whole(Number(perSecond.toPrecision(2)));
          }),
        ]),
      ],
    ];
  },
  chart(runs) {
    const clusters = clustersOf(runs);
    const series = {
      'Kindred, more cores': ({ cluster }: Point) => cluster.system === 'kindred' && cluster.machines === 3,
      'Kindred, more machines': ({ cluster }: Point) => cluster.system === 'kindred' && cluster.shards === 1,
      [`etcd ${runs[0]?.versions.etcd}`]: ({ cluster }: Point) => cluster.system === 'etcd',
    };
    const panels = operations.map((operation) => ({
      title: operation === 'get' ? 'Gets' : 'Puts',
      lines: Object.values(series).map((includes) =>
        clusters
          .filter(({ get }) => includes(get))
          .map((each) => [coresOf(each), each[operation].relative] as const),
      ),
    }));
    return {
      title: 'Throughput as a cluster gains cores',
      subtitle:
        'A CPU quota emulates each core. One Go client with default options runs 32 callers per core.',
      series: Object.keys(series),
      xTitle: 'Emulated cores in the cluster',
      xTicks: [...new Set(clusters.map(coresOf))]
        .sort((a, b) => a - b)
        .map((cores) => [cores, String(cores)]),
      rows: [{ yTitle: 'Times three Kindred nodes', panels }],
    };
  },
};

type ClusterPoints = Readonly<Record<Point['operation'], Point>>;

/** Returns the first row of clients for each cluster. */
function clustersOf([run]: readonly SavedRun[]): ClusterPoints[] {
  const { points } = run as SavedRun<{ points: readonly Point[] }>;
  return [...Map.groupBy(points, ({ cluster }) => cluster.name).values()].map((own) => {
    const [get, put] = operations.map((name) => own.find(({ operation }) => operation === name));
    return { get, put } as ClusterPoints;
  });
}

function coresOf({ get: { cluster } }: ClusterPoints): number {
  return cluster.machines * cluster.shards;
}

function nameOf({ get: { cluster } }: ClusterPoints): string {
  const { system, machines, shards } = cluster;
  if (system === 'etcd') return `etcd with ${machines} members`;
  return shards === 1 ? `${machines} nodes` : `${machines} machines of ${shards} shards`;
}
