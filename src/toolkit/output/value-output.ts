/** Prints the state of a key as `kindred get` does. */

import type { GetResponse } from '../../gen/kindred/v1/kv.ts';
import { encodingOf, type KeyFlags } from '../client/request-options.ts';
import { bytesText, decodeText, formatBytes, isPlainText } from './bytes-text.ts';
import { mergedLines } from './merged-text.ts';
import { dataOf } from './response-text.ts';
import type { Terminal } from './terminal.ts';

/** Prints the value, or a table of the siblings. An absent key prints nothing. */
export async function printVersions(
  terminal: Terminal,
  flags: KeyFlags,
  { versions }: GetResponse,
): Promise<void> {
  const [version] = versions;
  // Loaded on demand, because most reads print no table.
  if (versions.length > 1) terminal.out((await import('./table.ts')).siblingTable(versions, terminal));
  else if (version?.body?.$case === 'merged') terminal.out(`${mergedLines(version.body.value).join('\n')}\n`);
  else if (version !== undefined) printValue(terminal, flags, dataOf(version) ?? new Uint8Array());
}

/** Writes the exact bytes to a pipe. On a terminal, ends the value with a line break and never prints raw control characters. */
export function printValue(terminal: Terminal, flags: KeyFlags, data: Uint8Array): void {
  const encoding = encodingOf(flags);
  if (encoding !== 'text') {
    terminal.out(`${formatBytes(data, encoding)}\n`);
    return;
  }
  if (!terminal.outIsTerminal) {
    terminal.out(data);
    return;
  }
  const text = decodeText(data);
  if (text !== undefined && isPlainText(text)) terminal.out(text.endsWith('\n') ? text : `${text}\n`);
  else {
    terminal.out(`${formatBytes(data, 'base64')}\n`);
    terminal.err(
      `${bytesText(data.length)} shown as base64, because the value is not plain text. To save the exact bytes, add > FILE\n`,
    );
  }
}
