/** Builds the commands that messages suggest. Users paste them, so they are shell-quoted and target the same key and cluster. */

import { shellCommand } from '../../core/shell-words.ts';
import type { KeyFlags } from '../client/request-options.ts';
import { isPlainText } from './bytes-text.ts';

/** The flags that a suggested command copies from the original one. */
export type RepeatedFlags = Partial<Omit<KeyFlags, 'timeout' | 'json'>>;

/** Builds a `kindred` command for the cluster that `flags` select. */
export function clusterCommand(flags: RepeatedFlags, ...words: readonly string[]): string {
  return shellCommand(['kindred', ...words, ...targetWords(flags)]);
}

/** Converts `dryRun` to `--dry-run`. */
export function optionName(flag: string): string {
  return `--${flag.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Converts the named flags back to arguments, skipping those that aren't set. */
export function optionWords<Flags>(flags: Flags, ...names: readonly (keyof Flags & string)[]): string[] {
  return names.flatMap((name) => {
    const value = flags[name];
    if (value === undefined || value === false) return [];
    return value === true ? [optionName(name)] : [optionName(name), String(value)];
  });
}

export function bucketWords(flags: RepeatedFlags): string[] {
  return flags.bucket === 'default' ? optionWords(flags, 'group') : optionWords(flags, 'bucket', 'group');
}

/** Builds a command such as `kindred resolve KEY` for the bucket and cluster that `flags` select. */
export function keyCommand(name: string, key: string, flags: RepeatedFlags): string {
  const options = [...bucketWords(flags), ...targetWords(flags)];
  if (flags.base64 === true) return shellCommand(['kindred', name, key, '--base64', ...options]);
  if (flags.hex === true) return shellCommand(['kindred', name, key, '--hex', ...options]);
  // Control characters don't survive pasting, and a key that starts with a dash would be parsed as an option.
  if (!isPlainText(key) || /[\n\t]/.test(key) || key.startsWith('-')) {
    return shellCommand(['kindred', name, Buffer.from(key).toString('hex'), '--hex', ...options]);
  }
  return shellCommand(['kindred', name, key, ...options]);
}

function targetWords(flags: RepeatedFlags): string[] {
  const { endpoint = [] } = flags;
  const named = optionWords(flags, 'cluster', 'ca', 'cert', 'key');
  // Never print a literal token, because the output may be logged.
  const token = flags.token?.startsWith('@') === true ? ['--token', flags.token] : [];
  // A URL can't be joined with other endpoints.
  const lists =
    endpoint.length < 2 || endpoint.some((text) => text.includes('://')) ? endpoint : [endpoint.join(',')];
  return [...lists.flatMap((list) => ['--endpoint', list]), ...named, ...token];
}
