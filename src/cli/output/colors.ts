/** Colours for people, and when there are none. */

import picocolors from 'picocolors';
import type { Terminal } from './terminal.ts';

/** Colours for standard output. None for a pipe, where NO_COLOR asks for none, or on a terminal that knows none. */
export function colorsOf({
  outIsTerminal,
  environment,
}: Pick<Terminal, 'outIsTerminal' | 'environment'>): Colors {
  return picocolors.createColors(outIsTerminal && !environment['NO_COLOR'] && environment['TERM'] !== 'dumb');
}

/** Functions that colour a text, or leave it as it is. */
export type Colors = ReturnType<typeof picocolors.createColors>;
