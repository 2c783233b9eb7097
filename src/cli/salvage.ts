/** `kindred server --salvage-into`, which copies what is readable in a data directory and reports the rest. */

import type { Config } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { shellWord } from '../core/shell-words.ts';
import { systemEnv } from '../env/system-env.ts';
import { beforeExit } from '../server/serving-exit.ts';
import { onStopSignal } from '../server/stop-signals.ts';
import { openEngine } from '../storage/engines/open-engine.ts';
import { type Dropped, salvageStore } from '../storage/salvage/salvage-store.ts';
import { exitCodeOf, SERVER_EXIT } from '../toolkit/exit-code.ts';
import { resolveDataPath } from '../toolkit/home-path.ts';
import { ProgressLine, recordsText } from '../toolkit/output/progress-line.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';

/** Returns the exit code. Rejects with ConfigError. */
export async function salvage(config: Config, directory: string, terminal: Terminal): Promise<number> {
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
  const counts = { part: 0, record: 0, entry: 0 };
  try {
    const { records, assumed } = await salvageStore(
      { env: systemEnv(), openEngine },
      {
        path,
        into,
        configured,
        signal: interrupt.signal,
        onProgress: (count) => progress.show(() => `copied ${recordsText(count)}`),
        onDropped(dropped) {
          counts[dropped.kind]++;
          progress.clear();
          terminal.out(`${droppedText(dropped)}\n`);
        },
      },
    ).finally(() => progress.clear());
    for (const name of assumed)
      terminal.out(`took the lost "${name}" from the configuration: ${configured[name]}\n`);
    terminal.out(summaryOf(records, counts, into));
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

function droppedText(dropped: Dropped): string {
  const quoted = (bytes: Uint8Array): string => JSON.stringify(Buffer.from(bytes).toString());
  switch (dropped.kind) {
    case 'part':
      return `unreadable: ${dropped.problem}`;
    case 'record': {
      const { bucket, group, key, groupKey = key } = dropped.name;
      return `dropped the corrupt key ${quoted(groupKey)}${group ? ` of the group ${quoted(group)}` : ''} in the bucket ${bucket}`;
    }
    case 'entry': {
      const { key } = dropped;
      return `dropped the corrupt internal entry ${key[0] === 0 ? quoted(key.subarray(1)) : Buffer.from(key).toString('hex')}`;
    }
  }
}

function summaryOf(records: number, counts: Record<Dropped['kind'], number>, into: string): string {
  const lines = [
    `Records copied to ${into}: ${records}. Corrupt records: ${counts.record}. Corrupt internal entries: ${counts.entry}. Unreadable parts: ${counts.part}.`,
  ];
  if (counts.part > 0)
    lines.push(
      'The keys in the unreadable parts are unknown. They may now be absent or have an older value, even if they were deleted.',
    );
  if (counts.part + counts.entry > 0)
    lines.push(
      'The buckets and access rules may be old or missing too, so check them before you let clients connect.',
    );
  lines.push(`To use the copy, start the node with --data ${shellWord(into)}. It takes a new replica ID.`);
  return `${lines.join('\n')}\n`;
}
