/** Formats a failed run, with the commands to rerun, trace, chart and shrink it. */

import type { Violation } from '../../checkers/history.ts';
import { violationLines } from './story.ts';

/** The suggested trace window around the violation. */
const beforeMs = 200;
const afterMs = 20;

/** A failed run and how it was started. */
export interface FailedRun {
  readonly seed: number;
  /** The plan file, if the plan wasn't generated from the seed. */
  readonly planFile?: string | undefined;
  readonly broken?: string | undefined;
  /** The profile override, if any. */
  readonly profile?: string | undefined;
  readonly violations: readonly Violation[];
  readonly crash?: string | undefined;
}

/** Uses `story` if it is given, and otherwise lists the first few violations. */
export function failureReport(run: FailedRun, story?: string): string {
  const { violations, crash } = run;
  const lines: string[] = [];
  if (story !== undefined) lines.push(story.trimEnd());
  else {
    lines.push(`seed ${run.seed} (run the "again" command to see its history)`);
    for (const violation of violations.slice(0, 5)) lines.push(...violationLines(violation));
    if (violations.length > 5) lines.push(`... and ${violations.length - 5} more`);
    if (crash !== undefined) lines.push(...crash.split('\n').slice(0, 12));
  }
  lines.push('', ...commands(run));
  return `${lines.join('\n')}\n`;
}

/** Returns commands that are ready to paste. */
export function commands({ seed, planFile, broken, profile, violations }: FailedRun): readonly string[] {
  const about = profile === undefined ? '' : ` --profile ${profile}`;
  const source = planFile === undefined ? `--seed ${seed}${about}` : `--plan ${planFile}`;
  const base = `npm run simulate -- ${source}${broken === undefined ? '' : ` --broken ${broken}`}`;
  const keyed = violations.find(({ key }) => key !== '');
  const window =
    keyed === undefined
      ? ''
      : ` --from-ms ${Math.max(0, Math.floor(keyed.atMs) - beforeMs)} --to-ms ${Math.ceil(keyed.atMs) + afterMs}`;
  const filter = keyed === undefined ? '' : ` --key ${keyed.bucket}/${keyed.key}${window}`;
  const last = planFile === undefined ? `seed-${seed}` : 'plan';
  return [
    `  again    ${base}`,
    `  trace    ${base} --trace${filter}`,
    `  chart    ${base} --chart ${last}.html`,
    `  shrink   ${base} --shrink`,
  ];
}
