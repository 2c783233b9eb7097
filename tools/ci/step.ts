/** A run of CI consists of jobs, which don't depend on each other, and a job consists of steps. */

export const releaseJobs = [
  'checks',
  'simulations',
  'clients',
  'compatibility',
  'server',
  'durability',
  'operations',
  'hosts',
  'containers',
  'benchmarks',
] as const;
export const nightlyJobs = [
  'planted-bugs',
  'fresh-seeds',
  'client-mutations',
  'oldest-dependencies',
  'flaky-tests',
  'scale',
  'reproducible-builds',
  'systemd',
] as const;
export type Job = (typeof releaseJobs | typeof nightlyJobs)[number];

/**
 * Phases run one after another, so that no compiler or simulator slows down a real cluster. A `compute` step keeps a core busy and doesn't
 * depend on real time, and a step that runs `alone` needs the whole machine. The `clients` compile and run their own tests.
 */
export const phases = ['install', 'compute', 'alone', 'clients', 'clusters'] as const;
export type Phase = (typeof phases)[number];

export interface Step {
  readonly name: string;
  readonly job: Job;
  readonly phase: Phase;
  readonly command: readonly string[];
  /** The test files that are appended to the command. The gate runs any of them that has changed. */
  readonly files?: readonly string[];
  /** True if the command runs Vitest, and so can write a report of its tests. */
  readonly isVitest?: boolean;
  /** True if the step passes even if its files have no test with the right tags. */
  readonly mayBeEmpty?: boolean;
  /** The step counts as hung after this time. */
  readonly minutesMax?: number;
  /** The arguments of `.ci/install` that must run first. */
  readonly needs?: readonly string[];
  /** The gate runs the step either always, or if a file has changed whose path starts with one of these prefixes. */
  readonly gate?: 'always' | readonly string[] | undefined;
}
