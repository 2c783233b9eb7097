/** The node's log, as JSON lines or in a readable format for terminals. */

import pino from 'pino';
import { prettyFactory } from 'pino-pretty';
import { escapeControls } from '../core/control-characters.ts';
import { readRecordKey } from '../core/layout/record-key.ts';

/** Pass values as fields and keep the message constant: `logger.info({ peer }, 'peer is back')`. */
export type Logger = pino.Logger;

/** Receives one line per call, including its newline. */
export interface LogTarget {
  write(line: string): unknown;
}

export interface LogOptions {
  readonly level: 'fatal' | 'error' | 'warn' | 'info' | 'debug' | 'trace' | 'silent';
  readonly format: 'pretty' | 'json';
  /** Whether lines keep their `keyFields`. */
  readonly keys?: boolean;
}

/** A key's name is data. It may appear only in these fields, in Base64, and never in a message. */
const keyFields = ['key', 'group'];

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
    ...(config.keys !== true && { redact: { paths: keyFields, remove: true } }),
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

/** Returns the fields that name a key in the log. The key of a corrupt record may be invalid. */
export function loggedKey(recordKey: Uint8Array): Readonly<Record<string, string>> {
  const { bucket, key, group, groupKey = key } = readRecordKey(recordKey) ?? { bucket: '', key: recordKey };
  const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
  return { bucket, ...(group !== undefined && { group: base64(group) }), key: base64(groupKey) };
}

export function silentLogger(): Logger {
  return pino({ level: 'silent' });
}
