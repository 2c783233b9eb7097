/**
 * Detects arguments that aren't valid UTF-8. Node replaces invalid bytes with U+FFFD, so two Latin-1 keys could become the same
 * key, and a path could refer to a different file.
 */

import { readFileSync } from 'node:fs';
import { decodeText } from './bytes-text.ts';

/** Returns the first argument that was corrupted by UTF-8 decoding, if any. `commandLine` returns the raw bytes, if available. */
export function corruptArgument(
  args: readonly string[],
  commandLine: () => Uint8Array | undefined,
): string | undefined {
  const suspect = args.find((text) => text.includes('\ufffd') || !text.isWellFormed());
  if (suspect === undefined) return undefined;
  const bytes = commandLine();
  // If the raw bytes are valid UTF-8, the user typed a literal U+FFFD.
  return bytes !== undefined && decodeText(bytes) !== undefined ? undefined : suspect;
}

/** Returns the raw command line of this process, or undefined on systems other than Linux. */
export function commandLineBytes(): Uint8Array | undefined {
  try {
    return readFileSync('/proc/self/cmdline');
  } catch {
    return undefined;
  }
}
