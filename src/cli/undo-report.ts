/** The dry run, the confirmation and the report that `kindred rewind` and `kindred revert` share. */

import type { Command } from 'commander';
import { grouped } from '../core/failure.ts';
import { shellWord } from '../core/shell-words.ts';
import type { Key } from '../gen/kindred/v1/types.ts';
import { encodingOf, type KeyFlags } from '../toolkit/client/request-options.ts';
import { formatBytes } from '../toolkit/output/bytes-text.ts';
import { keyJson, keyText } from '../toolkit/output/response-text.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { CommandRun } from '../toolkit/run-command.ts';

export interface UndoFlags extends KeyFlags {
  readonly dryRun?: boolean;
  readonly confirm?: string;
}

/** The outcomes that change a key, and what a dry run calls them. */
const plannedVerbs: ReadonlyMap<string, string> = new Map([
  ['created', 'create'],
  ['replaced', 'replace'],
  ['restored', 'restore'],
  ['deleted', 'delete'],
]);

export function addUndoOptions(command: Command, what: string): Command {
  return command
    .option('--dry-run', 'list the keys that would change, without changing them')
    .option('--confirm <bucket>', `name of the bucket again, to confirm ${what}`);
}

/** Throws UsageError, which starts with `warning`, unless the user has confirmed the command or asked for a dry run. */
export function requireConfirmation({ bucket, dryRun, confirm }: UndoFlags, warning: string): void {
  if (dryRun === true || confirm === bucket) return;
  throw new UsageError(
    `${warning}. To see what would change, add --dry-run. To confirm, add --confirm ${shellWord(bucket)}`,
  );
}

/** Counts and prints what happens to each key. */
export class UndoReport {
  readonly #run: CommandRun<UndoFlags>;
  readonly #name: string;
  readonly #totals: Readonly<Record<string, number>>;

  /** `name` is the command's. The caller keeps `totals` up to date. */
  constructor(run: CommandRun<UndoFlags>, name: string, totals: Readonly<Record<string, number>>) {
    this.#run = run;
    this.#name = name;
    this.#totals = totals;
  }

  /** A dry run lists every key that differs. A real run lists only those that it didn't put back, which have a `reason`. */
  async printKey(key: Key, outcome: string, reason: string | undefined): Promise<void> {
    const run = this.#run;
    const verb = run.flags.dryRun === true ? plannedVerbs.get(outcome) : undefined;
    if (verb === undefined && reason === undefined) return;
    const encoding = encodingOf(run.flags);
    const names = key.group?.length ? [key.group, key.groupKey ?? key.key] : [key.key];
    const text =
      encoding === 'text' ? keyText(key) : names.map((one) => formatBytes(one, encoding)).join(' ');
    run.print(
      { key: keyJson(key), outcome, reason },
      verb === undefined ? `${wordsOf(outcome)} ${text}: ${reason}\n` : `would ${verb} ${text}\n`,
    );
    await run.terminal.outTaken?.();
  }

  get totalsText(): string {
    const { bucket, dryRun } = this.#run.flags;
    const parts = Object.entries(this.#totals).flatMap(([outcome, count]) => {
      const verb = dryRun === true ? plannedVerbs.get(outcome) : undefined;
      if (count === 0 && outcome !== 'unchanged') return [];
      return [`${grouped(count)} ${verb === undefined ? wordsOf(outcome) : `to ${verb}`}`];
    });
    return `${bucket}: ${parts.join(', ')}`;
  }

  /** Reports a run that an error has ended. */
  printFailure(summary: string, finish: string): void {
    this.#run.note(summary);
    if (this.#run.flags.dryRun !== true)
      this.#run.note(`The ${this.#name} is incomplete. To finish it: ${finish}`);
  }

  /** `confirmed` is the command that makes the remaining changes, and `noKeys` is the note for a run that found no key. */
  printNextStep(confirmed: string, noKeys: string): void {
    const run = this.#run;
    const isDryRun = run.flags.dryRun === true;
    const counted = Object.entries(this.#totals).filter(([, count]) => count > 0);
    if (run.interrupted.aborted)
      run.note(isDryRun ? 'interrupted' : `interrupted. To finish the ${this.#name}: ${confirmed}`);
    else if (isDryRun && counted.some(([outcome]) => plannedVerbs.has(outcome)))
      run.note(`To make these changes: ${confirmed}`);
    else if (counted.length === 0) run.note(noKeys);
  }
}

/** Converts `outOfReach` to `out of reach`. */
function wordsOf(outcome: string): string {
  return outcome.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}
