/** The node's log, as JSON lines or in a readable format for terminals. */

import pino from 'pino';
import { prettyFactory } from 'pino-pretty';
import { escapeControls } from '../core/control-characters.ts';

/** Pass values as fields and keep the message constant: `logger.info({ peer }, 'peer is back')`. */
export type Logger = pino.Logger;

/** Receives one line per call, including its newline. */
export interface LogTarget {
  write(line: string): unknown;
}

export interface LogOptions {
  readonly level: 'fatal' | 'error' | 'warn' | 'info' | 'debug' | 'trace' | 'silent';
  readonly format: 'pretty' | 'json';
}

/** Creates a synchronous logger that adds the node ID to every line. */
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
  // pino-pretty's own stream is unsuitable: it writes asynchronously and stops permanently after a closed pipe.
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

/** Escapes control characters, because fields and error messages can contain client input and the log may go to a terminal. */
function escapeStrings(_name: string, value: unknown): unknown {
  return typeof value === 'string' ? escapeControls(value) : value;
}

export function silentLogger(): Logger {
  return pino({ level: 'silent' });
}
