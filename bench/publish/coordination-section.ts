/** The table that compares each bucket type with etcd on the same work. */

import { bucketTypes, type Comparison } from '../commands/coordination.ts';
import { whole } from '../report/format.ts';
import { type SavedRun, type Section, withMargin } from './saved-run.ts';

export const coordinationSection: Section = {
  tables: ([run]) => [
    [
      ['Workload', 'Clients', 'etcd per second', 'Default bucket', 'Last-write-wins', 'Linearizable'],
      ...(run as SavedRun<{ figures: readonly Comparison[] }>).figures.map((row) => [
        row.title,
        String(row.clients),
        whole(row.etcdPerSecond),
        ...bucketTypes.map((bucket) => {
          const ratio = row.timesEtcd[bucket];
          return ratio === undefined ? '' : withMargin(ratio);
        }),
      ]),
    ],
  ],
};
