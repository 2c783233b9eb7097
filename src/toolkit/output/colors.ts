import picocolors from 'picocolors';
import type { Terminal } from './terminal.ts';

/** Returns the colors for standard output. They are disabled for a pipe, with NO_COLOR, and on a dumb terminal. */
export function colorsOf({
  outIsTerminal,
  environment,
}: Pick<Terminal, 'outIsTerminal' | 'environment'>): Colors {
  return picocolors.createColors(outIsTerminal && !environment['NO_COLOR'] && environment['TERM'] !== 'dumb');
}

export type Colors = ReturnType<typeof picocolors.createColors>;
