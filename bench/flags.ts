/** The options that the benchmark commands share, and the parsers of option values. */

import { tmpdir } from 'node:os';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { settings as schema } from '../src/config/settings.ts';
import type { SessionOptions } from './session.ts';

export interface CommonFlags extends SessionOptions {
  readonly quick?: boolean;
  readonly rounds?: number;
  readonly seconds?: number;
}

export function common(command: Command): Command {
  return command
    .addOption(
      new Option('--engine <kind>', "Kindred's storage engine")
        .choices(schema.shape.storage.unwrap().shape.engine.unwrap().options)
        .default('lsm'),
    )
    .option(
      '--directory <path>',
      'where to create the temporary directory for data and logs; must be on a disk',
      tmpdir(),
    )
    .option('--keep', 'keep the temporary directory', false)
    .allowExcessArguments(false);
}

/** `--quick` shortens the defaults, but explicit options take precedence. */
export function timesOf(
  flags: CommonFlags,
  usual: { readonly seconds: number; readonly warmUpMs: number; readonly rounds: number },
): { readonly rounds: number; readonly warmUpMs: number; readonly windowMs: number } {
  const quick = flags.quick === true;
  const length = flags.seconds ?? (quick ? usual.seconds / 2 : usual.seconds);
  return {
    rounds: flags.rounds ?? (quick ? 1 : usual.rounds),
    warmUpMs: quick ? usual.warmUpMs / 2 : usual.warmUpMs,
    windowMs: Math.round(length * 1000),
  };
}

export function count(most: number, least = 1): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!Number.isInteger(value) || value < least || value > most) {
      throw new InvalidArgumentError(`must be a whole number from ${least} to ${most}`);
    }
    return value;
  };
}

export function list(most: number, least = 1): (text: string) => number[] {
  return (text) => text.split(',').map(count(most, least));
}

export function namesOf<Name extends string>(choices: readonly Name[]): (text: string) => Name[] {
  return (text) => {
    const names = [...new Set(text.split(','))] as Name[];
    if (names.every((name) => choices.includes(name))) return names;
    throw new InvalidArgumentError(`must be a comma-separated list of ${choices.join(', ')}`);
  };
}

export function numberUpTo(most: number, least = 0.1): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!(value >= least && value <= most))
      throw new InvalidArgumentError(`must be a number from ${least} to ${most}`);
    return value;
  };
}

export function factors(text: string): number[] {
  return text.split(',').map(numberUpTo(100, 0));
}

export function seconds(text: string): number {
  return numberUpTo(60)(text);
}
