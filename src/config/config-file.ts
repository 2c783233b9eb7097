/** Decodes and parses the configuration file, and maps its fields to line numbers. */

import { isMap, LineCounter, parseDocument, type YAMLParseError, type Node as YamlNode } from 'yaml';
import { ConfigError } from './config-error.ts';
import type { Path } from './problem.ts';
import { InvalidText, strictDecoder } from './text-encoding.ts';

export interface ConfigFile {
  readonly name: string;
  readonly text: string;
}

/** The parsed file, before validation. */
export interface FileFields {
  readonly input: Record<string, unknown>;
  /** Returns a field's 1-based line number, or undefined if the file doesn't set it. */
  readonly lineOf: (path: Path) => number | undefined;
  readonly warnings: readonly string[];
}

/** Accepts UTF-8, and UTF-16 with a byte order mark. Throws ConfigError otherwise, because a wrong guess would corrupt names and paths. */
export function decodeConfigFile(name: string, bytes: Uint8Array): ConfigFile {
  let text: string;
  try {
    text = strictDecoder(bytes)(bytes, true);
  } catch (cause) {
    if (!(cause instanceof InvalidText)) throw cause;
    throw new ConfigError([`${name}:${cause.line}: ${cause.message}: save the file as UTF-8`], { cause });
  }
  // A power failure can leave a file filled with zeros.
  if (text.includes('\0')) {
    throw new ConfigError([
      `${name}: contains zero bytes, so it is corrupt or not a text file: write the file again`,
    ]);
  }
  // The parser doesn't recognize CR-only line endings, and would read the whole file as one comment.
  return { name, text: text.replace(/\r(?!\n)/g, '\n') };
}

/** Throws ConfigError if the file is empty or isn't valid YAML. */
export function readConfigFile(file: ConfigFile): FileFields {
  const { name, text } = file;
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, uniqueKeys: true });
  if (document.errors.length > 0) {
    const cause = invisibleCause(name, text);
    const problems = document.errors.map((error) => `${name}: ${errorText(error)}`);
    throw new ConfigError(cause === undefined ? problems : [cause]);
  }
  const input = toValue(name, () => document.toJS({ maxAliasCount: 100 }));
  // An empty file may result from a templating error or an interrupted copy. Using the defaults would start a new, empty cluster.
  if (input === null || input === undefined) {
    throw new ConfigError([
      `${name}: has no fields, so it may not have been written completely. To use only the defaults, omit the file or write {}`,
    ]);
  }
  if (typeof input !== 'object' || Array.isArray(input)) {
    const cause = invisibleCause(name, text);
    throw new ConfigError([cause ?? `${name}: must be a mapping of fields (cluster, members, ...)`]);
  }
  const lineOf = (path: Path): number | undefined => {
    const node = document.getIn(path, true) as YamlNode | undefined;
    const start = node?.range?.[0];
    return start === undefined ? undefined : lines.linePos(start).line;
  };
  const isBlock = isMap(document.contents) && document.contents.flow !== true;
  const warnings =
    isBlock && !/[\n\r\]}"']$/.test(text)
      ? [`${name}: does not end with a newline, so it may be truncated: check the file and add the newline`]
      : [];
  return { input: input as Record<string, unknown>, lineOf, warnings };
}

function errorText({ code, message }: YAMLParseError): string {
  // Replace the parser's message, which mentions its own API and would confuse users.
  if (code === 'MULTIPLE_DOCS') return 'contains several documents separated by ---: put all fields into one';
  return message.split(':\n')[0] ?? message;
}

/** Looks for tabs and invisible characters. The parser's own errors for these characters are confusing. */
export function invisibleCause(name: string, text: string): string | undefined {
  for (const [index, line] of text.split('\n').entries()) {
    const at = `${name}:${index + 1}`;
    if (/^ *\t+ *[^\s#]/.test(line)) return `${at}: is indented with a tab: YAML allows only spaces`;
    const character = /[\u00a0\u2000-\u200f\u202f\u2060\u3000\ufeff]/.exec(
      line.replace(/(^| )#.*$/, ''),
    )?.[0];
    if (character === undefined) continue;
    const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
    return `${at}: contains the invisible character U+${code}: replace it with a space or remove it`;
  }
  return undefined;
}

/** Aliases are resolved lazily, so their errors surface here and not during parsing. */
function toValue(name: string, read: () => unknown): unknown {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof ReferenceError)) throw cause;
    throw new ConfigError([`${name}: ${cause.message}`], { cause });
  }
}
