/** The filled clusters that the rows of `bench scale` measure, each with its own Go client. */

import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import { installOrThrow } from '../real-clients/install.ts';
import { type Figures, type Job, LoadProgram, uniformJob } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import type { Scorecard } from '../report/scorecard.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type FilledOptions, startFilledKindred } from '../targets/filled-clusters.ts';

export interface Context {
  readonly session: Session;
  readonly card: Scorecard;
  /** Stops the row's load programs. */
  readonly stack: DisposableStack;
  /** The largest number of keys. */
  readonly largest: number;
  readonly nodes: number;
  readonly rounds: number;
  /** The length of a window of puts, which must include flushes. Windows of gets are a quarter as long. */
  readonly seconds: number;
  /** A commit to compare with at the largest size. */
  readonly commit?: string;
}

export interface Subject {
  readonly name: string;
  readonly keys: number;
  readonly cluster: Cluster;
  readonly program: LoadProgram;
  /** When the processes were started, unless the store had to be filled first. */
  readonly startedMs: number;
  job(putPercent: number, seconds: number): Job;
}

export const bucket = 'default';
/** The clusters share the cores, so the compactions of one must end before another is measured. */
export const idleSecondsMax = 10;

export async function open(
  { session, nodes, stack }: Context,
  keys: number,
  { commit, ...options }: Partial<FilledOptions> & { readonly commit?: string } = {},
): Promise<Subject> {
  const name = `${whole(keys)} keys${commit === undefined ? '' : ` on ${commit}`}${options.isTwin === true ? ' (twin)' : ''}`;
  const command = await installOrThrow('go');
  const earlier = commit === undefined ? {} : { checkout: await checkoutOfRelease(await hashOf(commit)) };
  const startedMs = performance.now();
  const cluster = await session.own(name, () =>
    startFilledKindred(session, { nodes, keys, filled: [bucket], ...options, ...earlier }),
  );
  return {
    name,
    keys,
    cluster,
    program: stack.use(new LoadProgram(command, 'kindred', cluster)),
    startedMs,
    job: (putPercent, seconds) => uniformJob(session.directory, { bucket, keys, seconds, putPercent }),
  };
}

export function budgetSetting(budgetMiB: number): string {
  return `memory.budget_bytes=${budgetMiB * 2 ** 20}`;
}

export function summary({ perSecond, p99Ms, serverMicros, nodeMiB }: Figures): string {
  return `${whole(perSecond)}/s, p99 ${p99Ms.toFixed(2)} ms, ${whole(serverMicros)} µs of CPU per call, ${whole(nodeMiB)} MiB`;
}
