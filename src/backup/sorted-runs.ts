import { compareBytes } from '../core/bytes.ts';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import type { ExportedPart } from './export-stream.ts';

/** Bounds the memory of an export, and the work that is repeated if it fails. */
const runBytesMax = 32 * 1024 * 1024;

/**
 * Sorts the export of a prefix, which a node reads partition by partition. A large export becomes several sorted runs. Until a run is
 * complete, the parts report only progress, and keep the resume token of the previous run.
 */
export async function* sortedRuns(
  parts: AsyncIterable<ExportedPart>,
  startToken: Uint8Array,
): AsyncGenerator<ExportedPart> {
  let resumeToken = startToken;
  let run: Uint8Array[] = [];
  let bytes = 0;
  let held: ExportedPart | undefined;
  for await (const part of parts) {
    run.push(...part.records);
    for (const record of part.records) bytes += record.length;
    held = part.done || bytes >= runBytesMax ? undefined : part;
    yield held === undefined ? withRun(part, run) : { ...part, records: [], resumeToken };
    if (held === undefined) [resumeToken, run, bytes] = [part.resumeToken, [], 0];
  }
  // The export was interrupted.
  if (held !== undefined) yield withRun(held, run);
}

function withRun(part: ExportedPart, run: readonly Uint8Array[]): ExportedPart {
  const keyed = run.map((record) => ({ record, key: ExportedRecord.decode(record).key?.key as Uint8Array }));
  return { ...part, records: keyed.sort((a, b) => compareBytes(a.key, b.key)).map(({ record }) => record) };
}
