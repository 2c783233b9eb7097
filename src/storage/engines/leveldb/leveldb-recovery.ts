/**
 * Completes LevelDB's recovery. If LevelDB fails to open or read a log at startup, it ignores the error and deletes the log, because
 * classic-level can't set `paranoid_checks`. The startup check has just read the same logs, so their writes can be applied again.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import { Reader } from './leveldb-table.ts';

/** The intact batches of a write-ahead log. */
export interface LoggedBatches {
  readonly number: number;
  readonly batches: readonly Uint8Array[];
}

/** The sequence number (8 bytes) and the number of operations (4 bytes). Format: leveldb db/write_batch.cc. */
const batchHeaderLength = 12;
const putTag = 1;

/**
 * Replays `logs`, oldest first, unless LevelDB's diagnostic log confirms that it recovered all of them. This must be the first write
 * after opening. An unnecessary replay is then harmless, because the logs hold the latest write of every key that they mention.
 */
export async function completeRecovery(
  level: ClassicLevel<Uint8Array, Uint8Array>,
  logs: readonly LoggedBatches[],
): Promise<void> {
  // If the diagnostic log can't be read, assume that the recovery was incomplete.
  const report = await readFile(join(level.location, 'LOG'), 'latin1').catch(() => '');
  const isEachFound = logs.every(({ number }) => report.includes(`Recovering log #${number}\n`));
  if (isEachFound && !/ignoring error/i.test(report)) return;
  // Use a single batch. Otherwise, a crash during the replay could leave a key with an older value.
  const replay = level.batch();
  for (const batch of logs.flatMap(({ batches }) => batches)) {
    for (const [key, value] of operationsIn(batch)) {
      if (value === undefined) replay.del(key);
      else replay.put(key, value);
    }
  }
  await replay.write({ sync: true });
}

/** Decodes a batch whose checksum has been verified. A deletion has no value. */
export function* operationsIn(batch: Uint8Array): Iterable<readonly [Uint8Array, Uint8Array | undefined]> {
  const reader = new Reader(batch.subarray(batchHeaderLength));
  const field = (): Uint8Array => reader.take(reader.varint() ?? 0);
  while (!reader.atEnd) {
    const isPut = reader.varint() === putTag;
    yield [field(), isPut ? field() : undefined];
  }
}
