import { existsSync, statSync } from 'node:fs';
import { readTextFile } from '../../config/text-file.ts';
import { shellWord } from '../../core/shell-words.ts';
import { expandHome } from '../home-path.ts';
import { UsageError } from '../output/terminal.ts';

/** Returns the token to send now. */
export type TokenSource = () => string;

/** The maximum token length. It equals the largest allowed value of the limits.header_bytes_max setting. */
const lengthMax = 64 * 1024;

/** Parses the value of `--token`. `@path` keeps the token out of the process list. Throws UsageError. */
export function tokenSource(value: string): TokenSource {
  try {
    if (value.startsWith('@')) return fileSource(expandHome(value.slice(1)));
    if (existsSync(value))
      throw new Error(`${value} is a file; to read the token from it, use --token ${shellWord(`@${value}`)}`);
    const token = validToken(value, 'the value');
    return () => token;
  } catch (cause) {
    throw new UsageError(`--token: ${(cause as Error).message}`, { cause });
  }
}

/** Reads the file again whenever it changes, because Kubernetes and Vault rotate token files while a command runs. */
function fileSource(path: string): TokenSource {
  const read = (): string => validToken(readTextFile(path), path);
  const versionNow = (): string => {
    const stats = statSync(path);
    // A pipe can be read only once, so always report it as unchanged.
    return stats.isFile() ? `${stats.ino} ${stats.size} ${stats.ctimeMs}` : 'pipe';
  };
  let version = versionNow();
  let token = read();
  return () => {
    try {
      const next = versionNow();
      if (next !== version) [token, version] = [read(), next];
    } catch {
      // The file may be briefly missing or empty during rotation, so keep the previous token. The node rejects it if it has
      // expired.
    }
    return token;
  };
}

function validToken(text: string, source: string): string {
  const token = text.trim();
  if (token === '') throw new Error(`${source} is empty`);
  if (token.length > lengthMax) throw new Error(`${source} is too long for a token: the limit is 64 KiB`);
  const character = /[^!-~]/u.exec(token)?.[0];
  if (character === undefined) return token;
  const code = (character.codePointAt(0) as number).toString(16).toUpperCase().padStart(4, '0');
  const name = { ' ': 'a space', '\n': 'several lines' }[character] ?? `the character U+${code}`;
  throw new Error(`${source} must contain only the token, but it contains ${name}`);
}
