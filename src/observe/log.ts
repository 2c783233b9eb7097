/** The log of a node: JSON lines for machines, one readable line per event for a terminal. */

import pino from 'pino';
import { prettyFactory } from 'pino-pretty';
import { escapeControls } from '../core/control-characters.ts';

/** Writes events. `logger.info({ peer }, 'peer is back')`: fields first, then a sentence without values in it. */
export type Logger = pino.Logger;

/** Where lines go: a `LogOutput`, or whatever a test reads. Each call is one line with its line end. */
export interface LogTarget {
  write(line: string): unknown;
}

/** What is written, and in which form. */
export interface LogOptions {
  readonly level: 'fatal' | 'error' | 'warn' | 'info' | 'debug' | 'trace' | 'silent';
  readonly format: 'pretty' | 'json';
}

/** A logger whose every line carries the node's id. The target has each line before the call returns. */
export function createLogger(
  config: LogOptions,
  options: { readonly node: string; readonly target: LogTarget; readonly color?: boolean },
): Logger {
  const { target } = options;
  const settings: pino.LoggerOptions = {
    level: config.level,
    base: { node: options.node },
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label) => ({ level: label }) },
    serializers: { error: pino.stdSerializers.errWithCause, err: pino.stdSerializers.errWithCause },
  };
  if (config.format === 'json')
    return pino(settings, { write: (line) => target.write(escapeControls(line)) });
  // Not the stream of pino-pretty: it writes later, and falls silent for good after the first closed pipe.
  const readable = prettyFactory({
    colorize: options.color ?? false,
    ignore: 'node',
    messageFormat: '{node}: {msg}',
    translateTime: 'SYS:HH:MM:ss.l',
    errorLikeObjectKeys: ['error', 'err'],
    singleLine: true,
  });
  return pino(settings, { write: (line) => target.write(readable(JSON.parse(line, escapeStrings))) });
}

/** Fields and error messages can contain text from clients, and the log may go to a terminal. */
function escapeStrings(_name: string, value: unknown): unknown {
  return typeof value === 'string' ? escapeControls(value) : value;
}

/** A logger that writes nothing: for tests and tools. */
export function silentLogger(): Logger {
  return pino({ level: 'silent' });
}
