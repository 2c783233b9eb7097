import type { Trace } from '../kernel/trace.ts';
import type { SeedPlan } from '../plan/seed-plan.ts';
import type { SeedResult } from '../seed-result.ts';

/** Runs one plan to completion. Never rejects. */
export type RunPlan = (plan: SeedPlan, options?: { readonly trace?: Trace }) => Promise<SeedResult>;

/**
 * Loads the simulation, optionally with a planted bug. A process can load only one variant, because patches apply at import time.
 * Throws if the bug's name is unknown.
 */
export async function loadSimulation(broken: string | undefined): Promise<RunPlan> {
  if (broken === undefined) return (await import('../simulation.ts')).runSeed;
  const { applyBrokenVersion } = await import('../broken/register.ts');
  const { notLoaded } = applyBrokenVersion(broken);
  const { runSeed } = await import('../simulation.ts');
  const missing = notLoaded();
  if (missing.length > 0) throw new Error(`${broken}: the simulation does not load ${missing.join(', ')}`);
  return runSeed;
}
