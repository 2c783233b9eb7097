/** Reads the configuration file: from its bytes to fields, and from a field back to its line. */

import { isMap, LineCounter, parseDocument, type YAMLParseError, type Node as YamlNode } from 'yaml';
import { ConfigError } from './config-error.ts';
import type { Path } from './relations.ts';
import { encodingOf } from './text-encoding.ts';

/** A configuration file: its name for messages, and its text. */
export interface ConfigFile {
  readonly name: string;
  readonly text: string;
}

/** The fields of a file, still unchecked. */
export interface FileFields {
  readonly input: Record<string, unknown>;
  /** The line of a field, counted from 1. Undefined for a field that the file does not name. */
  readonly lineOf: (path: Path) => number | undefined;
  readonly warnings: readonly string[];
}

/**
 * The text of a configuration file. YAML files are UTF-8 or UTF-16, with or without a byte-order mark (YAML 1.2, section
 * 5.2). Throws ConfigError for any other encoding, because a wrong guess would change names and paths.
 */
export function decodeConfigFile(name: string, bytes: Uint8Array): ConfigFile {
  const encoding = encodingOf(bytes);
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    const line = encoding === 'utf-8' ? `:${firstLineNotUtf8(bytes)}` : '';
    throw new ConfigError(
      [
        `${name}${line}: the text is not valid ${encoding.toUpperCase()}: save the file with the encoding UTF-8`,
      ],
      { cause },
    );
  }
  // A file system that lost power can leave zeros where the text had been.
  if (text.includes('\0')) {
    throw new ConfigError([`${name}: holds zero bytes, so it is damaged or no text: write the file again`]);
  }
  // The parser does not know the line endings of old Macs, so it would read the whole file as one comment.
  return { name, text: text.replace(/\r(?!\n)/g, '\n') };
}

function firstLineNotUtf8(bytes: Uint8Array): number {
  const lines = Buffer.from(bytes).toString('latin1').split('\n');
  const strict = new TextDecoder('utf-8', { fatal: true });
  const index = lines.findIndex((line) => {
    try {
      strict.decode(Buffer.from(line, 'latin1'));
      return false;
    } catch {
      return true;
    }
  });
  return index + 1;
}

/** The fields of `file`. Throws ConfigError when the text is not YAML, or has no fields at all. */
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
  // A failed template or a copy that broke off leaves an empty file. A node must not take that for "all defaults",
  // because it would start an empty store in a cluster of its own.
  if (input === null || input === undefined) {
    throw new ConfigError([
      `${name}: has no fields, so it may not have been written completely. To start with defaults alone, leave the file out or write {}`,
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
      ? [
          `${name}: its last line has no line end, so the file may have been cut off there: check it, and end the line`,
        ]
      : [];
  return { input: input as Record<string, unknown>, lineOf, warnings };
}

function errorText({ code, message }: YAMLParseError): string {
  // The parser's own words are for programmers.
  if (code === 'MULTIPLE_DOCS') return 'holds several documents, divided by ---: put all fields into one';
  return message.split(':\n')[0] ?? message;
}

/** Finds the first invisible character that YAML does not treat as a space. The parser only names what it leads to. */
export function invisibleCause(name: string, text: string): string | undefined {
  for (const [index, line] of text.split('\n').entries()) {
    const at = `${name}:${index + 1}`;
    if (/^ *\t+ *[^\s#]/.test(line)) return `${at}: is indented with a tab: YAML takes spaces only`;
    const character = /[\u00a0\u2000-\u200f\u202f\u2060\u3000\ufeff]/.exec(
      line.replace(/(^| )#.*$/, ''),
    )?.[0];
    if (character === undefined) continue;
    const code = character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
    return `${at}: holds the invisible character U+${code}: type a space in its place, or remove it`;
  }
  return undefined;
}

/** Aliases are resolved only when the value is asked for, and fail only then. */
function toValue(name: string, read: () => unknown): unknown {
  try {
    return read();
  } catch (cause) {
    if (!(cause instanceof ReferenceError)) throw cause;
    throw new ConfigError([`${name}: ${cause.message}`], { cause });
  }
}
