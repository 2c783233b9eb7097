/** Decides which steps a run of CI includes. */
import type { Step } from './step.ts';

/** Returns the gate's steps. `changedFiles` is undefined if the changes are unknown, which counts as if every file had changed. */
export function gateSteps(steps: readonly Step[], changedFiles: readonly string[] | undefined): Step[] {
  const hasChanged = (prefix: string): boolean =>
    changedFiles?.some((file) => file.startsWith(prefix)) ?? true;
  return steps.flatMap((step) => {
    if (step.gate === 'always' || step.gate?.some(hasChanged)) return [step];
    const files = step.files?.filter(hasChanged) ?? [];
    return files.length > 0 ? [{ ...step, files, mayBeEmpty: true }] : [];
  });
}

/** Selects steps by their own names or by those of their jobs. Throws if a name is unknown. */
export function namedSteps(steps: readonly Step[], names: readonly string[]): Step[] {
  const unknown = names.find((name) => !steps.some((step) => step.name === name || step.job === name));
  if (unknown !== undefined)
    throw new Error(
      `There is no job or step named "${unknown}". To see the names, run .ci/release --list or .ci/nightly --list.`,
    );
  return steps.filter(({ name, job }) => names.includes(name) || names.includes(job));
}

/** Returns the steps that install what `steps` need. */
export function installSteps(steps: readonly Step[]): Step[] {
  const needs = new Map(steps.flatMap(({ needs = [], job }) => needs.map((need) => [need, job])));
  return [...needs].map(([need, job]) => ({
    name: `install-${need}`,
    job,
    phase: 'install',
    command: ['.ci/install', need],
  }));
}
