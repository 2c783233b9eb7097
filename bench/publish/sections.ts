/** Turns the saved results into the tables of each section of the performance page. The page lists the commands that produce them. */

import type { NodesPoint } from '../commands/nodes.ts';
import type { SizeFigures } from '../commands/scale.ts';
import type { Line } from '../real-clients/tables.ts';
import { whole } from '../report/format.ts';
import { coordinationSection, fiveNodesSection } from './coordination-section.ts';
import {
  cellOf,
  etcdTable,
  inUnit,
  percent,
  type SavedRun,
  type Section,
  testTable,
  times,
} from './saved-run.ts';
import { scalingSection } from './scaling-section.ts';

const [micros, ms, seconds, mib] = [inUnit('µs'), inUnit('ms'), inUnit('s'), inUnit('MiB')];

const caches: Section = {
  tables: (runs) => [
    testTable(runs, 'Test on three nodes', [
      [
        'Gets on 10,000,000 keys with a budget of 1 GiB, relative to release 0.4.0',
        /^gets .* 1,024 MiB: rate/,
        times,
      ],
      ['Peak memory of those nodes', /1,024 MiB: peak/, mib],
      [
        'Gets on 1,000,000 keys with a budget of 256 MiB, relative to release 0.4.0',
        /^gets .* 256 MiB: rate/,
        times,
      ],
      ['Puts on those nodes, relative to release 0.4.0', /^puts .* 256 MiB: rate/, times],
      ['Peak memory of those nodes', /256 MiB: peak/, mib],
      [
        'Get rate 60 seconds after all nodes restart under load, relative to the steady rate',
        /after a restart/,
        times,
      ],
      [
        'Hit rate of a hot set during an export of a large bucket',
        /hits in the hot set/,
        (hits) => `${hits.toFixed(1)}%`,
      ],
    ]),
  ],
};

const cacheWarmUp: Section = {
  tables: (runs) => [
    testTable(runs, 'p99 of 1,000 gets per second, relative to the steady p99', [
      ['From startup until the caches reach 2 GiB', /^p99 of all/, times],
      ['In a typical four-second window of that time', /^p99 of the median window/, times],
    ]),
  ],
};

const manyKeys: Section = {
  image: 'scale.svg',
  tables: ([run]) => [
    [
      [
        'Keys on one node',
        'Gets per second',
        'p99',
        'CPU per get',
        'Puts per second',
        'p99',
        'CPU per put',
        'Memory',
      ],
      ...(run as SavedRun<{ figures: readonly SizeFigures[] }>).figures.map(({ keys, gets, puts }) => [
        whole(keys),
        ...[gets, puts].flatMap((each) => [whole(each.perSecond), ms(each.p99Ms), micros(each.serverMicros)]),
        mib(Math.max(gets.nodeMiB, puts.nodeMiB)),
      ]),
    ],
  ],
};

const moreData: Section = {
  tables: (runs) => [
    testTable(runs, 'Test on one node', [
      [
        'Peak anonymous memory with 50,000,000 keys and a [budget](../operating/memory.md) of 512 MiB',
        /peak MiB/,
        mib,
      ],
      ['Uniform gets per second on those keys, starting with a cold page cache', /: gets per second/, whole],
      ['Uniform puts per second on those keys', /: puts per second/, whole],
      ['Time until that node is ready after `kill -9`', /until ready/, seconds],
      [
        'p99 of cached gets while 400 other gets per second wait 2 ms for each disk read, relative to a fast disk',
        /^cached gets/,
        times,
      ],
      [
        'Disk usage after values of 1,000 bytes are overwritten five times, relative to the keys and values',
        /^disk usage/,
        times,
      ],
    ]),
  ],
};

const latencyAndMemory: Section = {
  tables: ([run]) => [
    [
      ['Workload', 'Store', 'Calls per second', 'p50', 'p99', 'CPU per call', 'Memory', 'With mapped files'],
      ...(run as SavedRun<{ lines: readonly Line[] }>).lines.map(({ workload, store, median }) => [
        store === 'etcd' ? '' : workloadTitle(workload),
        store === 'etcd' ? store : 'Kindred',
        whole(median.perSecond),
        ...[median.p50Ms, median.p99Ms].map(ms),
        micros(median.serverMicros),
        ...[median.nodeMiB, median.residentMiB].map(mib),
      ]),
    ],
  ],
};

function workloadTitle(name: string): string {
  const callers = / x(\d+)$/.exec(name)?.[1];
  return `${name.startsWith('get') ? 'Gets' : 'Puts'} ${callers === undefined ? 'at a fixed rate' : `from ${callers} callers`}`;
}

const faults: Section = {
  image: 'faults.svg',
  tables: (runs) => [
    testTable(runs.slice(1), 'Share of the healthy rate after the first second', [
      [
        'Gets and puts in all five clients, with a frozen process, 10% of a CPU or dropped packets',
        /^\w+, (freeze|cpu|loss): (get|put) rate/,
        percent,
      ],
      [
        'Eight kinds of writes, including transactions, with a slow or hung disk',
        /three endpoints: .* rate/,
        percent,
      ],
      ['The same writes, sent only to the faulty node', /one endpoint: .* rate/, percent],
      ['Compare-and-set with a frozen leader', /^frozen leader: .* rate/, percent],
      ['Counter updates with a frozen process, counted after six seconds', /^counters, .* rate/, percent],
      ['Puts with a disk that hangs for 60 seconds, and a budget of 256 MiB', /^disk hung .* rate/, percent],
    ]),
  ],
};

const transactions: Section = {
  tables: (runs) => [
    testTable(runs, 'Test on three nodes', [
      [
        'Latency of a two-key write on an idle cluster, relative to a linearizable put',
        /^idle cluster: median/,
        times,
      ],
      [
        'p99 delay of an [expiry event](../develop/watches.md#report-expiry), in each bucket type',
        /^expiry events/,
        ms,
      ],
      [
        'Time until a watch reports the last deletion of a lease with 1,000 keys',
        /expiry to the last event/,
        ms,
      ],
      [
        'p95 of the slowest transfer during each of 100 backups, at 300 transfers per second',
        /^slowest transfer/,
        ms,
      ],
    ]),
    etcdTable(runs, 'Contention', [
      [
        'Transfers between two accounts from 2,000 callers, relative to one caller',
        /^transfers between two/,
        times,
      ],
      [
        'Transfers that fail despite retries, with eight callers, ten accounts and three regions that are 150 ms apart',
        /^transfers between ten/,
        whole,
      ],
    ]),
  ],
};

const watches: Section = {
  tables: (runs) => [
    etcdTable(runs, 'Test on three nodes', [
      ['Resident memory for each of 10,000 prefix watches on one node', /memory per watch/, inUnit('KiB')],
      [
        "Put rate with 10,000 watches that don't match, relative to the rate without them",
        /^put rate/,
        times,
      ],
      [
        'Time until all watches are current after a node with 3,000 of them is killed',
        /until all are current/,
        seconds,
      ],
      ['Gets and puts that fail because of that kill, at 500 per second', /errors of gets and puts/, whole],
      [
        'Puts of 200 KB that are rejected while 1,000 watchers have stopped reading',
        /rejected of 100/,
        whole,
      ],
    ]),
  ],
};

const leases: Section = {
  tables: (runs) => [
    etcdTable(runs, '2,000 services', [
      ['Time until all have started', /until all have started/, seconds],
      ['Cores that the three nodes use', /cores that the nodes use/, times],
      ['p99 time from the start of a put to its event', /p99 ms from the start/, ms],
      ['Leases lost while two busy loops compete for the cores', /leases lost with/, whole],
    ]),
  ],
};

const regions: Section = {
  tables: (runs) => [
    [
      ['`LOCAL_QUORUM` latency / baseline', 'Get median', 'Get p99', 'Put median', 'Put p99'],
      ...Object.entries({
        'Healthy link': 'LOCAL_QUORUM',
        'Link limited to half the write rate': 'slow link',
        'During a 60-second cut': 'cut',
        'During the catch-up after that cut': 'catch-up',
      }).map(([title, phase]) => [
        title,
        ...['get median', 'get p99', 'put median', 'put p99'].map((figure) =>
          cellOf(runs, new RegExp(`^${phase}: ${figure}`), (ratio) => ratio.toFixed(1)),
        ),
      ]),
    ],
    testTable(runs, 'Figure', [
      ['Latency that the link adds to an `EACH_QUORUM` put, in round trips', /^EACH_QUORUM: \(/, times],
      ['The same for a linearizable put in the leader region, on 2+2+1 nodes', /^linearizable: \(/, times],
      [
        'Bytes between the regions per put, relative to the bytes sent to one local replica',
        /^WAN bytes/,
        times,
      ],
      [
        'Largest replication lag, relative to the anti-entropy interval of 10 s',
        /^largest steady lag/,
        times,
      ],
      ['Duration of the catch-up, relative to the 60-second cut', /^catch-up: time/, times],
      ['Barrier on an idle cluster, in round trips', /^idle barrier/, whole],
      ['Memory of a node at the end of a ten-minute cut, relative to before', /^memory after a cut/, times],
      ['The same after the catch-up', /^memory after its catch-up/, times],
    ]),
  ],
};

const moreNodes: Section = {
  tables: ([run]) => [
    [
      ['Nodes', 'CPU per put', 'CPU per get', 'Share of a core for an idle node'],
      ...(run as SavedRun<{ points: readonly NodesPoint[] }>).points.map((point) => [
        String(point.nodes),
        ...Object.values(point.cpuMicros).map(micros),
        `${(point.idleMsPerSecond / 10).toFixed(1)}%`,
      ]),
    ],
  ],
};

/** The keys are the page's headings. */
export const sections: Readonly<Record<string, Section>> = {
  'More cores': scalingSection,
  'More nodes': moreNodes,
  'Compared with etcd': coordinationSection,
  'Latency and memory': latencyAndMemory,
  Caches: caches,
  'Cache warm-up': cacheWarmUp,
  'Many keys': manyKeys,
  'More data than memory': moreData,
  'One faulty node': faults,
  Transactions: transactions,
  'Transactions on five nodes': fiveNodesSection,
  Watches: watches,
  Leases: leases,
  'Several regions': regions,
};
