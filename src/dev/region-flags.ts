/** The `--regions` and `--delay` flags of `kindred dev`. */

import { escapeControls } from '../core/control-characters.ts';
import { regionNamePattern, regionNameRule } from '../core/layout/regions.ts';
import { parseDurationMs } from '../toolkit/output/duration-text.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { DELAY_MS_MAX } from './playground/playground-state.ts';

/**
 * The maximum number of regions. The default bucket has three copies in each region, and a bucket can have at
 * most 15 copies.
 */
const regionsMax = 5;

/** Throws UsageError. */
export function parseRegions(text: string): readonly string[] {
  const regions = text.split(',');
  for (const region of regions) {
    const name = `"${escapeControls(region)}"`;
    if (!regionNamePattern.test(region))
      throw new UsageError(
        `--regions has ${name}, but a name must be ${regionNameRule}, as in --regions eu,us`,
      );
    if (/^n\d+$/.test(region))
      throw new UsageError(`--regions has ${name}, which is the ID of a node: choose another name`);
    if (regions.indexOf(region) !== regions.lastIndexOf(region))
      throw new UsageError(`--regions has ${name} twice`);
  }
  if (regions.length > regionsMax)
    throw new UsageError(`--regions has ${regions.length} regions, but the limit is ${regionsMax}`);
  return regions;
}

/** Parses a round-trip time. Throws UsageError. */
export function parseDelayMs(text: string, what: string): number {
  const ms = ['0', '0ms', '0s', 'off'].includes(text) ? 0 : parseDurationMs(text, what);
  if (ms > DELAY_MS_MAX) throw new UsageError(`${what} is ${text}, but must be at most ${DELAY_MS_MAX}ms`);
  return ms;
}
