/** Commands that a message suggests. People paste them, so they are quoted for the shell and reach the same key and cluster. */

import { isPlainText } from './bytes-text.ts';

/** The flags of a command that its suggestions repeat. */
export interface RepeatedFlags {
  readonly endpoint?: readonly string[];
  readonly cluster?: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
  readonly bucket?: string;
  readonly group?: string;
  readonly base64?: boolean;
  readonly hex?: boolean;
}

/** `word` as a POSIX shell, bash, zsh and fish read it back. Control characters need `$'...'`, which only bash and zsh read. */
export function shellWord(word: string): string {
  if (!isPlainText(word)) {
    const escaped = word.replace(/[^ -&(-[\]-~]+/g, (run) =>
      Buffer.from(run).toString('hex').replace(/../g, '\\x$&'),
    );
    return `$'${escaped}'`;
  }
  return /^[A-Za-z0-9_./:@%+,-][A-Za-z0-9_./:@%+,=-]*$/.test(word)
    ? word
    : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** A command line for pasting. */
export function shellCommand(words: readonly string[]): string {
  return words.map(shellWord).join(' ');
}

/** `kindred status`, and such, for the cluster that `flags` name. */
export function clusterCommand(flags: RepeatedFlags, ...words: readonly string[]): string {
  return shellCommand(['kindred', ...words, ...targetWords(flags)]);
}

/** `--dry-run` for `dryRun`. */
export function optionName(flag: string): string {
  return `--${flag.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** The arguments that repeat those of the named flags that were given, in the order of `names`. */
export function optionWords<Flags>(flags: Flags, ...names: readonly (keyof Flags & string)[]): string[] {
  return names.flatMap((name) => {
    const value = flags[name];
    if (value === undefined || value === false) return [];
    return value === true ? [optionName(name)] : [optionName(name), String(value)];
  });
}

/** `--bucket` unless it is the default, and `--group`. */
export function bucketWords(flags: RepeatedFlags): string[] {
  return flags.bucket === 'default' ? optionWords(flags, 'group') : optionWords(flags, 'bucket', 'group');
}

/** `kindred resolve KEY`, and such, for the key and the cluster that a command line named. */
export function keyCommand(name: string, key: string, flags: RepeatedFlags): string {
  const options = [...bucketWords(flags), ...targetWords(flags)];
  if (flags.base64 === true) return shellCommand(['kindred', name, key, '--base64', ...options]);
  if (flags.hex === true) return shellCommand(['kindred', name, key, '--hex', ...options]);
  // Control characters do not survive pasting. A key that begins with a dash would be taken for an option.
  if (!isPlainText(key) || /[\n\t]/.test(key) || key.startsWith('-')) {
    return shellCommand(['kindred', name, Buffer.from(key).toString('hex'), '--hex', ...options]);
  }
  return shellCommand(['kindred', name, key, ...options]);
}

function targetWords(flags: RepeatedFlags): string[] {
  const { endpoint = [] } = flags;
  const named = optionWords(flags, 'cluster', 'ca', 'cert', 'key');
  // A token itself is not repeated, because what is printed may be kept.
  const token = flags.token?.startsWith('@') === true ? ['--token', flags.token] : [];
  return [...(endpoint.length === 0 ? [] : ['--endpoint', endpoint.join(',')]), ...named, ...token];
}
