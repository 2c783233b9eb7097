import { optionName } from '../output/suggested-command.ts';
import { UsageError } from '../output/terminal.ts';
import type { ConditionFlags, RangeFlags, WriteFlags } from './request-options.ts';

export interface RangeSelection extends RangeFlags {
  readonly wholeGroup?: boolean;
  readonly wholeBucket?: boolean;
}

type WritingFlags = RangeSelection & WriteFlags & ConditionFlags;

/** Options that apply only to a single key. If one is used without KEY, the user probably passed an unset shell variable as KEY. */
const optionsOfOneKey = [
  'level',
  'replicas',
  'context',
  'durability',
  'handoff',
  'requestId',
  'ifAbsent',
  'ifPresent',
  'ifRevision',
  'ifValue',
] as const satisfies readonly (keyof WritingFlags)[];

/** Throws UsageError unless the flags explicitly select a range. */
export function checkRangeSelection(flags: WritingFlags, verb: 'delete' | 'revert'): void {
  const ofOneKey = optionsOfOneKey.find((name) => flags[name] !== undefined);
  if (ofOneKey !== undefined)
    throw new UsageError(`${optionName(ofOneKey)} applies to a single key, but KEY is missing`);
  const bounds = (['prefix', 'start', 'end'] as const).filter((name) => flags[name] !== undefined);
  const empty = bounds.find((name) => flags[name] === '');
  if (empty !== undefined) throw new UsageError(`--${empty} is empty: specify a value or omit the option`);
  const { group, wholeGroup, wholeBucket } = flags;
  if (wholeGroup === true && group === undefined) throw new UsageError('--whole-group requires --group');
  if (bounds.length > 0 || wholeGroup === true) return;
  if (group !== undefined)
    throw new UsageError(
      `specify which keys of the group to ${verb}: KEY, --prefix, --start, --end or --whole-group`,
    );
  if (wholeBucket !== true)
    throw new UsageError(
      `specify what to ${verb}: KEY, --prefix, --start, --end, --whole-group or --whole-bucket`,
    );
}
