/** Finds the lifetimes in the full records of a Kindred export. */

import type { RecordLine } from '../backup/record-lines.ts';
import { addLifetime, type LifetimeTotals } from './lifetimes.ts';

interface RecordJson {
  readonly versions: readonly {
    readonly version: { readonly deleted?: object; readonly expireTime?: string };
  }[];
}

/** Yields `records`, and adds their lifetimes to `totals`. Calls `readTime` once, and only if a record has an expiration time. */
export async function* withLifetimes(
  records: AsyncIterable<RecordLine>,
  totals: LifetimeTotals,
  readTime: () => Promise<number>,
): AsyncGenerator<RecordLine, void, undefined> {
  let nowMs: number | undefined;
  for await (const record of records) {
    const endMs = endOf(record.text);
    if (endMs === Number.POSITIVE_INFINITY) addLifetime(totals, endMs);
    else if (endMs !== undefined) {
      nowMs ??= await readTime();
      addLifetime(totals, endMs - nowMs);
    }
    yield record;
  }
}

/** Returns the time at which the last sibling expires. Returns undefined for a deleted key, and for a line that can't be parsed. */
function endOf(line: string): number | undefined {
  // Most records have one permanent value, and need no parsing.
  if (line.includes('"version"') && !/"(expireTime|deleted)"/.test(line)) return Number.POSITIVE_INFINITY;
  try {
    const ends = (JSON.parse(line) as RecordJson).versions.flatMap(({ version: { deleted, expireTime } }) => {
      if (expireTime !== undefined) return [Date.parse(expireTime)];
      return deleted === undefined ? [Number.POSITIVE_INFINITY] : [];
    });
    return ends.length === 0 || ends.some(Number.isNaN) ? undefined : Math.max(...ends);
  } catch {
    return undefined;
  }
}
