/** Decides which steps a run of CI includes. */
import type { Step } from './steps.ts';

/** Returns the gate's steps. `changedFiles` is undefined if the changes are unknown, which counts as if every file had changed. */
export function gateSteps(steps: readonly Step[], changedFiles: readonly string[] | undefined): Step[] {
  const hasChanged = (prefix: string): boolean =>
    changedFiles?.some((file) => file.startsWith(prefix)) ?? true;
  return steps.filter(({ gate }) => gate === 'always' || gate?.some(hasChanged));
}

/** Throws if a name is unknown. */
export function namedSteps(steps: readonly Step[], names: readonly string[]): Step[] {
  const unknown = names.find((name) => !steps.some((step) => step.name === name));
  if (unknown !== undefined)
    throw new Error(`There is no step named "${unknown}". Run .ci/release --list to see the steps.`);
  return steps.filter(({ name }) => names.includes(name));
}

/** Returns the steps that install what `steps` need. */
export function installSteps(steps: readonly Step[]): Step[] {
  const needs = new Set(steps.flatMap((step) => step.needs ?? []));
  return [...needs].map((need) => ({
    name: `install-${need}`,
    phase: 'install',
    command: ['.ci/install', need],
  }));
}
