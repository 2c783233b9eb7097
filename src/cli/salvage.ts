/** `kindred server --salvage-into`, which copies what is readable in a data directory and reports the rest. */

import type { Config } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import type { RecordName } from '../core/layout/record-key.ts';
import { shellWord } from '../core/shell-words.ts';
import { systemEnv } from '../env/system-env.ts';
import { beforeExit } from '../server/serving-exit.ts';
import { onStopSignal } from '../server/stop-signals.ts';
import { openEngine } from '../storage/engines/open-engine.ts';
import { type Dropped, type Salvage, salvageStore } from '../storage/salvage/salvage-store.ts';
import { exitCodeOf, SERVER_EXIT } from '../toolkit/exit-code.ts';
import { resolveDataPath } from '../toolkit/home-path.ts';
import { ProgressLine, recordsText } from '../toolkit/output/progress-line.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';

/** The numbers of lines in the report. */
type Counts = Record<Dropped['kind'] | 'stale', number>;

/** Returns the exit code. Rejects with ConfigError. */
export async function salvage(
  config: Config,
  { directory, keepsStale }: { readonly directory: string; readonly keepsStale: boolean },
  terminal: Terminal,
): Promise<number> {
  if (directory === '') throw new ConfigError(['--salvage-into needs a directory']);
  const resolved = resolveDataPath(directory);
  if (resolved.kind === 'problem') throw new ConfigError([`--salvage-into ${resolved.message}`]);
  const [{ path }, into] = [config.storage, resolved.path];
  const configured = { cluster: config.cluster.id, node: config.node, partitions: config.cluster.partitions };
  const interrupt = new AbortController();
  const stopListening = onStopSignal(() => {
    if (interrupt.signal.aborted) process.exit(SERVER_EXIT.killed);
    interrupt.abort();
  });
  const progress = new ProgressLine(terminal, false);
  const counts: Counts = { part: 0, record: 0, entry: 0, stale: 0 };
  const report = (kind: keyof Counts, line: string): void => {
    counts[kind]++;
    progress.clear();
    terminal.out(`${line}\n`);
  };
  try {
    const result = await salvageStore(
      { env: systemEnv(), openEngine },
      {
        path,
        into,
        configured,
        keepsStale,
        signal: interrupt.signal,
        onProgress: (count) => progress.show(() => `copied ${recordsText(count)}`),
        onDropped: (dropped) => report(dropped.kind, droppedText(dropped)),
        onStale: (name) => report('stale', `kept the possibly stale ${keyText(name)}`),
      },
    ).finally(() => progress.clear());
    for (const name of result.assumed)
      terminal.out(`took the lost "${name}" from the configuration: ${configured[name]}\n`);
    terminal.out(summaryOf(result, counts, into));
    return SERVER_EXIT.ok;
  } catch (error) {
    const exitCode = interrupt.signal.aborted ? SERVER_EXIT.killed : exitCodeOf(error as Error);
    if (error instanceof ConfigError || exitCode === SERVER_EXIT.failed) throw error;
    // After a failed flush, RocksDB can block an ordinary exit.
    beforeExit(() => undefined);
    const reason = interrupt.signal.aborted ? 'the salvage was interrupted' : (error as Error).message;
    terminal.err(
      `error: ${reason.replace(/restart the node.*/, 'try again')}\nNothing was salvaged, and ${path} was not modified.\n`,
    );
    return exitCode;
  } finally {
    stopListening();
  }
}

function quoted(bytes: Uint8Array): string {
  return JSON.stringify(Buffer.from(bytes).toString());
}

function keyText({ bucket, group, key, groupKey = key }: RecordName): string {
  return `key ${quoted(groupKey)}${group ? ` of the group ${quoted(group)}` : ''} in the bucket ${bucket}`;
}

function droppedText(dropped: Dropped): string {
  switch (dropped.kind) {
    case 'part':
      return `unreadable: ${dropped.problem}`;
    case 'record':
      return `dropped the corrupt ${keyText(dropped.name)}`;
    case 'entry': {
      const { key } = dropped;
      return `dropped the corrupt internal entry ${key[0] === 0 ? quoted(key.subarray(1)) : Buffer.from(key).toString('hex')}`;
    }
  }
}

function summaryOf({ records, stale }: Salvage, counts: Counts, into: string): string {
  const lines = [
    `Records copied to ${into}: ${records}. Corrupt records: ${counts.record}. Corrupt internal entries: ${counts.entry}. Unreadable parts: ${counts.part}.`,
  ];
  if (counts.part > 0) lines.push('Keys that were only in the unreadable parts are absent.');
  if (stale.dropped > 0)
    lines.push(
      `Records left out because an unreadable part may have replaced or deleted them: ${stale.dropped}. The node gets them from the other ` +
        'replicas. If those are lost or corrupt too, salvage the original again with --keep-stale.',
    );
  if (stale.kept > 0)
    lines.push(
      `Records that may have an older value, even if their keys were deleted: ${stale.kept}. ` +
        (stale.kept === counts.stale
          ? 'They are listed above.'
          : 'This applies to every copied record, because an unreadable part may have had any key.'),
    );
  if (counts.part + counts.entry > 0)
    lines.push(
      'The buckets and access rules may be old or missing too, so check them before you let clients connect.',
    );
  lines.push(`To use the copy, start the node with --data ${shellWord(into)}. It takes a new replica ID.`);
  return `${lines.join('\n')}\n`;
}
