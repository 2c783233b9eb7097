/** Merges the JSON logs of several nodes into one human-readable log, with a color for each node. */

import { escapeControls } from '../core/control-characters.ts';
import type { Colors } from '../toolkit/output/colors.ts';

export type LineFormatter = (line: string) => string;

/** Longer lines are truncated, so that one node can't flood the terminal. */
const LINE_LENGTH_MAX = 4000;

const levelColors: ReadonlyMap<string, 'red' | 'yellow' | 'green'> = new Map([
  ['fatal', 'red'],
  ['error', 'red'],
  ['warn', 'yellow'],
  ['info', 'green'],
]);

/** Returns a formatter for a node's lines. `index` selects the color, and `width` is the length of the longest node ID. */
export function lineFormatter(
  id: string,
  options: { readonly index: number; readonly width: number; readonly colors: Colors },
): LineFormatter {
  const { colors } = options;
  const palette = [colors.cyan, colors.magenta, colors.yellow, colors.green, colors.blue, colors.red];
  const paint = palette[options.index % palette.length] as (text: string) => string;
  const prefix = `${paint(id.padEnd(options.width))} ${colors.dim('|')} `;
  return (line) => prefix + formatLine(line.slice(0, LINE_LENGTH_MAX), colors);
}

function formatLine(line: string, colors: Colors): string {
  const event = parseEvent(line);
  if (event === undefined) return escapeControls(line);
  const { time, level, msg, node: _node, error, err, ...fields } = event;
  const clock = typeof time === 'string' ? `${colors.dim(time.slice(11, 23))} ` : '';
  const name =
    typeof level === 'string'
      ? `${colors[levelColors.get(level) ?? 'dim'](level.toUpperCase().padEnd(5))} `
      : '';
  const rest = Object.entries(fields)
    .map(
      ([field, value]) =>
        ` ${colors.dim(`${field}=`)}${typeof value === 'string' ? value : escapeControls(JSON.stringify(value))}`,
    )
    .join('');
  const failure = messageOf(error ?? err);
  return `${clock}${name}${String(msg ?? '')}${rest}${failure === '' ? '' : colors.red(` error="${failure}"`)}`;
}

function parseEvent(line: string): Record<string, unknown> | undefined {
  if (!line.startsWith('{')) return undefined;
  try {
    return JSON.parse(line, (_, value) =>
      typeof value === 'string' ? escapeControls(value) : value,
    ) as Record<string, unknown>;
  } catch {
    // Not a JSON log line, probably because a library printed it. Show it unchanged.
    return undefined;
  }
}

function messageOf(error: unknown): string {
  if (typeof error === 'string') return error;
  if (typeof error !== 'object' || error === null) return '';
  return 'message' in error ? String(error.message) : JSON.stringify(error);
}
