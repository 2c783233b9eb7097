/** The tables and the chart that show how throughput grows with the number of cores. */

import type { Point } from '../commands/scaling.ts';
import { whole } from '../report/format.ts';
import { isPrecise, type SavedRun, type Section, times, withMargin } from './saved-run.ts';

const operations = ['get', 'put'] as const;
/** The cluster that the estimate is for, and the share of its cores that requests may use. */
const estimate = { cores: 16 * 16, busyShare: 0.7 };

export const scalingSection: Section = {
  image: 'scaling.svg',
  tables(runs) {
    const clusters = clustersOf(runs);
    const [reference] = clusters as [ClusterPoints];
    const kindred = clusters.filter(({ get }) => get.cluster.system === 'kindred');
    return [
      [
        ['Cluster', 'Cores', 'Gets', 'CPU per get', 'Puts', 'CPU per put'],
        ...clusters.map((each) => [
          nameOf(each),
          String(coresOf(each)),
          ...operations.flatMap((name) => [withMargin(each[name].relative), times(each[name].relativeCpu)]),
        ]),
      ],
      [
        ['Call', 'Highest measured CPU time', 'Estimated calls per second'],
        ...operations.map((name) => {
          const micros =
            reference[name].cpuMicros * Math.max(...kindred.map((each) => each[name].relativeCpu));
          const perSecond = (estimate.cores * estimate.busyShare * 1e6) / micros;
          return [
            name === 'get' ? 'Get' : 'Put',
            `${whole(micros)} µs`,
            whole(Number(perSecond.toPrecision(1))),
          ];
        }),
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
          .map((each) => [coresOf(each), each[operation].relative.value] as const),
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

/** Returns the first row of clients for each cluster, and drops the clusters whose figures are too uncertain. */
function clustersOf([run]: readonly SavedRun[]): ClusterPoints[] {
  const { points } = run as SavedRun<{ points: readonly Point[] }>;
  const clusters = [...Map.groupBy(points, ({ cluster }) => cluster.name).values()].map((own) => {
    const [get, put] = operations.map((name) => own.find(({ operation }) => operation === name));
    return { get, put } as ClusterPoints;
  });
  return clusters.filter((each) => operations.every((name) => isPrecise(each[name].relative)));
}

function coresOf({ get: { cluster } }: ClusterPoints): number {
  return cluster.machines * cluster.shards;
}

function nameOf({ get: { cluster } }: ClusterPoints): string {
  const { system, machines, shards } = cluster;
  if (system === 'etcd') return `etcd with ${machines} members`;
  return shards === 1 ? `${machines} nodes` : `${machines} machines of ${shards} shards`;
}
