/** The tables that show how throughput grows with the number of cores. */

import type { Point } from '../commands/scaling.ts';
import { whole } from '../report/format.ts';
import { isPrecise, type SavedRun, type Section, times, withMargin } from './saved-run.ts';

const operations = ['get', 'put'] as const;
/** The cluster that the estimate is for, and the share of its cores that requests may use. */
const estimate = { cores: 16 * 16, busyShare: 0.7 };

export const scalingSection: Section = {
  tables(runs) {
    const clusters = clustersOf(runs);
    const precise = clusters.filter((each) => operations.every((name) => isPrecise(each[name].relative)));
    const kindred = clusters.filter(({ get }) => get.cluster.system === 'kindred');
    return [
      [
        ['Cluster', 'Cores', 'Gets', 'CPU per get', 'Puts', 'CPU per put'],
        ...precise.map((each) => [
          nameOf(each),
          String(coresOf(each)),
          ...operations.flatMap((name) => [withMargin(each[name].relative), times(each[name].relativeCpu)]),
        ]),
      ],
      [
        ['Call', 'Highest measured CPU time', 'Estimated calls per second'],
        ...operations.map((name) => {
          const micros = Math.max(...kindred.map((each) => each[name].cpuMicros));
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
