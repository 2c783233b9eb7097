/** A campaign's worker process, which jobs.ts starts as `seed-process.ts [BROKEN] [PROFILE]`. */

import type { Violation } from '../../checkers/history.ts';
import { planOf } from '../plan/generate-plan.ts';
import type { PlanProfile } from '../plan/seed-plan.ts';
import type { RunCounts } from '../seed-result.ts';
import { hasFailed } from '../seed-result.ts';
import { loadSimulation } from './run-seed.ts';
import { failureStory } from './story.ts';
import { TraceMemory } from './trace-filter.ts';

/** A batch of seeds to run. An empty batch makes the process exit. */
export interface SeedOrder {
  readonly seeds: readonly number[];
  /** If true, failing seeds run again with a trace to produce their history. */
  readonly stories: boolean;
}

/** The result of one run, without its history. */
export interface SeedReport {
  readonly seed: number;
  /** Absent if the run crashed before reporting a profile. */
  readonly profile?: PlanProfile | undefined;
  readonly hash: string;
  readonly violations: readonly Violation[];
  readonly crash?: string;
  readonly counts: RunCounts;
  readonly coverage?: readonly string[];
  readonly virtualMs: number;
  readonly cpuMs: number;
  /** The human-readable history of a failed run. */
  readonly story?: string;
}

if (process.send !== undefined) await obey(process.send.bind(process));

async function obey(send: (report: SeedReport) => boolean): Promise<void> {
  // The parent handles Ctrl-C, so that it can report the results so far.
  process.on('SIGINT', () => {});
  const [broken = '', profile = ''] = process.argv.slice(2);
  const run = await loadSimulation(broken === '' ? undefined : broken);
  process.on('message', ({ seeds, stories }: SeedOrder) => {
    if (seeds.length === 0) process.exit();
    void (async () => {
      for (const seed of seeds) send(await runOne(seed, stories));
    })();
  });
  process.on('disconnect', () => process.exit());

  async function runOne(seed: number, stories: boolean): Promise<SeedReport> {
    const plan = planOf(seed, profile === '' ? undefined : (profile as PlanProfile));
    const before = process.cpuUsage();
    const result = await run(plan);
    const { user, system } = process.cpuUsage(before);
    const { history: _history, ...rest } = result;
    const report = { ...rest, profile: plan.profile, cpuMs: (user + system) / 1000 };
    if (!stories || !hasFailed(result)) return report;
    const trace = new TraceMemory();
    const again = await run(plan, { trace });
    const story = failureStory(plan, again, trace.entries);
    if (again.hash === result.hash) return { ...report, story };
    return { ...report, story: `${story}\nThe traced run has a different hash: ${again.hash}\n` };
  }
}
