/** Terminal I/O for commands. Commands print only through this interface, so that tests can substitute a fake. */

import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { escapeControls } from '../../core/control-characters.ts';

export interface Terminal {
  readonly stdin: Readable & { readonly isTTY?: boolean };
  /** Writes results to standard output. Control characters in a string are escaped; bytes are written unchanged. */
  out(text: string | Uint8Array): void;
  /** Resolves when standard output can accept more data. Streaming commands use this optional method for backpressure. */
  outTaken?(): Promise<unknown>;
  /** Writes notes and errors to standard error. Control characters are escaped. */
  err(text: string): void;
  /** The same streams without escaping, for colors and cursor movement. Undefined if this terminal doesn't escape. */
  readonly unescaped?: Pick<Terminal, 'out' | 'err'>;
  readonly outIsTerminal: boolean;
  readonly errIsTerminal: boolean;
  readonly columns: number;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

export function processTerminal(): Terminal {
  return {
    // Opening standard input is slow, so do it only on first use.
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
    // Some terminals report a width of 0.
    columns: process.stdout.columns || 100,
    environment: process.env,
  };
}

/**
 * Wraps a terminal so that untrusted text, such as keys and server messages, can't inject escape sequences. All commands use it.
 */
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

/** Returns the streams for colors and cursor movement. The caller must escape any other text that it writes to them. */
export function unescaped(terminal: Terminal): Pick<Terminal, 'out' | 'err'> {
  return terminal.unescaped ?? terminal;
}

/** Prints a document that a program will read back, such as an export. A pipe or file receives the exact text. */
export function printData(terminal: Terminal, text: string): void {
  terminal.out(terminal.outIsTerminal ? text : Buffer.from(text));
}

/** Replaces the current line of standard error, which must be a terminal. An empty string clears the line. */
export function redrawLine(terminal: Terminal, text: string): void {
  unescaped(terminal).err(`\r\u001b[K${escapeControls(text).slice(0, terminal.columns - 1)}`);
}

/** Returns the maximum number of characters to print for a value: `length` on a terminal, or unlimited for a pipe or file. */
export function previewLength({ outIsTerminal }: Pick<Terminal, 'outIsTerminal'>, length: number): number {
  return outIsTerminal ? length : Number.POSITIVE_INFINITY;
}

/** Returns the maximum line width, which is unlimited for a pipe or file. */
export function lineColumns({ outIsTerminal, columns }: Pick<Terminal, 'outIsTerminal' | 'columns'>): number {
  return outIsTerminal ? columns : Number.POSITIVE_INFINITY;
}

/** The limit for reading from a pipe, which is far above the largest valid value. */
const INPUT_BYTES_MAX = 16 * 1024 * 1024;

/** Reads all of standard input. Throws UsageError if it exceeds the limit. */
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

/** An invalid command line. Nothing was sent. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** A failure outside the cluster, such as in the storage of a backup. The message says what to do. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}
