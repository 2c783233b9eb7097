import { UsageError } from '../cli/output/terminal.ts';

/** The `kindred` commands that can be typed at the prompt. None of them needs interactive input. */
export const CLIENT_COMMANDS: readonly string[] = [
  ...['get', 'put', 'delete', 'touch', 'update', 'resolve', 'scan', 'count', 'inspect', 'locate'],
  ...['buckets', 'bucket', 'cluster', 'region', 'top', 'repair', 'divergence', 'access', 'token', 'version'],
];

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\' };

/**
 * Splits a line into words. A quote is special only at the start of a word, so `{"a":1}` keeps its quotes. Double quotes support
 * `\"`, `\\`, `\n`, `\r` and `\t`. A leading `kindred` or `npx kindred` is dropped. Throws UsageError.
 */
export function promptWords(line: string): string[] {
  const command = line.replace(/^\s*(npx\s+)?kindred(\s|$)/, '');
  const words = command.matchAll(/"((?:[^"\\]|\\.)*)"(?!\S)|'([^']*)'(?!\S)|\S+/g);
  return [...words].map(([word, doubleQuoted, singleQuoted]) => {
    if (doubleQuoted !== undefined)
      return doubleQuoted.replace(/\\(.)/g, (pair, name) => escapes[name] ?? pair);
    if (singleQuoted !== undefined) return singleQuoted;
    if (/^["']/.test(word))
      throw new UsageError(
        `the word that starts with ${word} needs a closing ${word[0]} followed by a space or the end of the line. Put single quotes around JSON`,
      );
    return word;
  });
}
