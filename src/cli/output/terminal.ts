/** The terminal of a command. Commands print only through it, so that tests can pass in another one. */

import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { escapeControls } from '../../core/control-characters.ts';

/** Standard streams, environment, and the width to print for. */
export interface Terminal {
  readonly stdin: Readable & { readonly isTTY?: boolean };
  /** Writes results to standard output. Control characters in a string are escaped; bytes are written unchanged. */
  out(text: string | Uint8Array): void;
  /** Resolves when whoever reads the answers has taken enough for more. Missing: at any time. For answers without an end. */
  outTaken?(): Promise<unknown>;
  /** Writes notes and errors for people to standard error. Control characters are escaped. */
  err(text: string): void;
  /** The same streams without escaping, for colors and cursor movement. Undefined if this terminal doesn't escape. */
  readonly unescaped?: Pick<Terminal, 'out' | 'err'>;
  readonly outIsTerminal: boolean;
  readonly errIsTerminal: boolean;
  /** Columns to print for. */
  readonly columns: number;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** The terminal of this process. */
export function processTerminal(): Terminal {
  return {
    // Only looked at by commands that read it, because opening it takes time.
    get stdin() {
      return process.stdin;
    },
    out: (text) => void process.stdout.write(text),
    outTaken: async () => {
      if (process.stdout.writableNeedDrain) await once(process.stdout, 'drain');
    },
    err: (text) => void process.stderr.write(text),
    outIsTerminal: process.stdout.isTTY === true,
    errIsTerminal: process.stderr.isTTY === true,
    // Some terminals say 0.
    columns: process.stdout.columns || 100,
    environment: process.env,
  };
}

/** Wraps a terminal so that keys, names and messages from other users can't send it commands. Every command prints through this. */
export function escapingTerminal(terminal: Terminal): Terminal {
  return {
    get stdin() {
      return terminal.stdin;
    },
    out: (text) => terminal.out(typeof text === 'string' ? escapeControls(text) : text),
    outTaken: async () => await terminal.outTaken?.(),
    err: (text) => terminal.err(escapeControls(text)),
    unescaped: terminal,
    outIsTerminal: terminal.outIsTerminal,
    errIsTerminal: terminal.errIsTerminal,
    columns: terminal.columns,
    environment: terminal.environment,
  };
}

/** The streams for Kindred's own colors and cursor movement. The caller must escape any other text that it writes to them. */
export function unescaped(terminal: Terminal): Pick<Terminal, 'out' | 'err'> {
  return terminal.unescaped ?? terminal;
}

/** Prints a document that a program will read back, such as an export. A pipe or file receives the exact text. */
export function printData(terminal: Terminal, text: string): void {
  terminal.out(terminal.outIsTerminal ? text : Buffer.from(text));
}

/** Replaces the current line of standard error, which must be a terminal. An empty text clears the line. */
export function redrawLine(terminal: Terminal, text: string): void {
  unescaped(terminal).err(`\r\u001b[K${escapeControls(text).slice(0, terminal.columns - 1)}`);
}

/** How many characters of a value to print: `length` on a terminal, and all of them to a pipe or file. */
export function previewLength({ outIsTerminal }: Pick<Terminal, 'outIsTerminal'>, length: number): number {
  return outIsTerminal ? length : Number.POSITIVE_INFINITY;
}

/** How long a line may be. Programs that read a pipe get whole tables. */
export function lineColumns({ outIsTerminal, columns }: Pick<Terminal, 'outIsTerminal' | 'columns'>): number {
  return outIsTerminal ? columns : Number.POSITIVE_INFINITY;
}

/** The most that is read from a pipe. No value may be as large. */
const INPUT_BYTES_MAX = 16 * 1024 * 1024;

/** All of standard input. Throws UsageError when it is longer than any value may be. */
export async function readStdin(terminal: Terminal): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of terminal.stdin) {
    const bytes = typeof chunk === 'string' ? new TextEncoder().encode(chunk) : (chunk as Uint8Array);
    length += bytes.length;
    if (length > INPUT_BYTES_MAX)
      throw new UsageError(`standard input is longer than ${INPUT_BYTES_MAX} bytes`);
    chunks.push(bytes);
  }
  return Buffer.concat(chunks);
}

/** The command line asks for something impossible. Nothing was sent. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}
