/**
 * Arguments whose bytes are not UTF-8. Node puts U+FFFD in place of such bytes, so two keys in Latin-1 would become one, and
 * a path would name another file.
 */

import { readFileSync } from 'node:fs';
import { decodeText } from './bytes-text.ts';

/** The first argument that is not what was typed, or undefined when all are. `commandLine` has the bytes, where they are known. */
export function corruptArgument(
  args: readonly string[],
  commandLine: () => Uint8Array | undefined,
): string | undefined {
  const suspect = args.find((text) => text.includes('\ufffd') || !text.isWellFormed());
  if (suspect === undefined) return undefined;
  const bytes = commandLine();
  // Somebody may have typed the character U+FFFD itself.
  return bytes !== undefined && decodeText(bytes) !== undefined ? undefined : suspect;
}

/** The command line of this process as the kernel has it. Undefined on systems other than Linux. */
export function commandLineBytes(): Uint8Array | undefined {
  try {
    return readFileSync('/proc/self/cmdline');
  } catch {
    return undefined;
  }
}
