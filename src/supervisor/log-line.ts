export type Level = 'info' | 'warn' | 'error' | 'fatal';

/** Formats a line of the JSON log, for a process that has no node and therefore no logger. */
export function logLine(level: Level, msg: string, fields: object): string {
  return JSON.stringify({ level, time: new Date().toISOString(), ...fields, msg });
}
