/** The workloads of the headline benchmark, and the targets that Kindred should meet in each. */

import { type Language, languages } from './install.ts';
import { type Figures, type Job, storedValueBytes } from './load-program.ts';

export interface Workload extends Pick<Job, 'callers' | 'perSecond' | 'putPercent' | 'valueBytes'> {
  readonly name: string;
  readonly distribution: 'uniform' | 'zipfian';
  /** If true, every round starts new, empty clusters. */
  readonly isCold: boolean;
  /** The clients that run this workload unless `--rows` is given. */
  readonly usualClients: readonly Language[];
  /** The Go client's target rate, as a multiple of etcd's. */
  readonly rateTimesMin?: number;
}

const get = {
  callers: 64,
  perSecond: 0,
  putPercent: 0,
  valueBytes: storedValueBytes,
  distribution: 'uniform',
  isCold: false,
  usualClients: languages,
} as const;
const put = { ...get, putPercent: 100 } as const;
const fixedRate = { callers: 0, perSecond: 1_000, usualClients: ['go'] } as const;

/** 512 callers run late, because a node keeps the memory that they make it allocate. */
const workloads: readonly Workload[] = [
  { ...put, name: 'put after start', isCold: true, usualClients: ['go'], rateTimesMin: 1 },
  { ...get, name: 'get x64', rateTimesMin: 1.8 },
  { ...get, name: 'get zipfian x64', distribution: 'zipfian', rateTimesMin: 3 },
  { ...put, name: 'put x64', rateTimesMin: 1.4 },
  { ...put, name: 'put zipfian x64', distribution: 'zipfian', rateTimesMin: 1.5 },
  { ...get, ...fixedRate, name: 'get 1000/s' },
  { ...put, ...fixedRate, name: 'put 1000/s' },
  { ...get, name: 'get x1', callers: 1, usualClients: [] },
  { ...put, name: 'put x1', callers: 1, usualClients: [] },
  { ...get, name: 'get x512', callers: 512, usualClients: ['go'], rateTimesMin: 1.8 },
  { ...put, name: 'put x512', callers: 512, usualClients: ['go'], rateTimesMin: 1.2 },
  { ...put, name: 'put 1KiB x64', valueBytes: 1024, usualClients: [] },
];

export const workloadNames: readonly string[] = workloads.map(({ name }) => name);

export interface Row {
  readonly workload: Workload;
  readonly client: Language;
}

/** Returns the rows to run, in order. `texts` selects the workloads whose name contains any of them, or `all` of them. */
export function chosenRows(clients: readonly Language[], texts: readonly string[] | undefined): Row[] {
  const isChosen = ({ workload, client }: Row): boolean =>
    texts === undefined
      ? workload.usualClients.includes(client)
      : texts.some((text) => text === 'all' || workload.name.includes(text)) &&
        (workload.perSecond === 0 || client === 'go');
  return workloads.flatMap((workload) => clients.map((client) => ({ workload, client }))).filter(isChosen);
}

export interface Verdict {
  readonly target: string;
  readonly isMet: boolean;
}

const putCpuTimesMax = 0.7;

/** Omits the targets that need a missing figure. Failed calls on either side make every target count as missed. */
export function verdicts({ workload, client }: Row, own: Figures, etcd: Figures | undefined): Verdict[] {
  const all: Verdict[] = [];
  const check = (target: string, isMet: boolean): void => {
    all.push({ target, isMet: isMet && own.failures + (etcd?.failures ?? 0) === 0 });
  };
  const { rateTimesMin, perSecond, putPercent } = workload;
  if (etcd !== undefined && rateTimesMin !== undefined) {
    if (client === 'go') check(`rate >= ${rateTimesMin}x`, own.perSecond >= rateTimesMin * etcd.perSecond);
    else check('rate > 1x', own.perSecond > etcd.perSecond);
  }
  if (etcd !== undefined && perSecond > 0) {
    check('p50 <= 1x', own.p50Ms <= etcd.p50Ms);
    check('p99 <= 1x', own.p99Ms <= etcd.p99Ms);
    if (putPercent > 0 && !Number.isNaN(own.serverMicros))
      check(`CPU <= ${putCpuTimesMax}x`, own.serverMicros <= putCpuTimesMax * etcd.serverMicros);
  }
  return all;
}
