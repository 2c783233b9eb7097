/** Expands a leading `~`. A shell expands it only at the start of a word, and not in files, variables or `--data=~/x`. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { ResolvePath } from '../config/parse-config.ts';

export function expandHome(path: string, home: () => string = homedir): string {
  return path === '~' || path.startsWith('~/') ? join(home(), path.slice(1)) : path;
}

/**
 * Resolves the path of the data directory. Rejects unexpanded shell syntax, such as `$HOME`. Otherwise, the node would create a
 * directory with that literal name and start without its data.
 */
export const resolveDataPath: ResolvePath = (text) => {
  const variable = /^\$(\w+|\{\w+\})(?=\/|$)/.exec(text)?.[0];
  if (variable !== undefined) {
    return {
      kind: 'problem',
      message: `starts with ${variable}, but variables are not expanded here: use the full path`,
    };
  }
  if (/^~[^/]/.test(text) && !existsSync(text)) {
    return {
      kind: 'problem',
      message: `is ${text}, but only ~/ is expanded to a home directory: use the full path`,
    };
  }
  const path = expandHome(text);
  // The data may be in a directory that is literally named "~". Don't abandon it.
  if (path !== text && existsSync(text) && !existsSync(path)) {
    return {
      kind: 'problem',
      message: `expands to ${path}, but this node's data is in ./${text}, in a directory named "~": move the data, or use ./${text}`,
    };
  }
  return { kind: 'path', path };
};
