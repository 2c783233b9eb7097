/** Paths that begin with `~`. A shell replaces it only where a word begins, so files, variables and `--data=~/x` keep it. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { ResolvePath } from '../config/parse-config.ts';

/** `path` with the home directory in place of a leading `~`. Other paths stay as they are. */
export function expandHome(path: string, replica: () => string = homedir): string {
  return path === '~' || path.startsWith('~/') ? join(replica(), path.slice(1)) : path;
}

/**
 * The data directory that `text` means. What only a shell would replace is refused: the node would make a folder of that
 * very name in its working directory, and start empty.
 */
export const resolveDataPath: ResolvePath = (text) => {
  const variable = /^\$(\w+|\{\w+\})(?=\/|$)/.exec(text)?.[0];
  if (variable !== undefined) {
    return {
      kind: 'problem',
      message: `begins with ${variable}, which is not replaced here: write the path in full`,
    };
  }
  if (/^~[^/]/.test(text) && !existsSync(text)) {
    return {
      kind: 'problem',
      message: `is ${text}: only ~/ stands for a home directory. Write the path in full`,
    };
  }
  const path = expandHome(text);
  // Earlier versions took "~" for the name of a folder. Their data must not be left behind.
  if (path !== text && existsSync(text) && !existsSync(path)) {
    return {
      kind: 'problem',
      message: `now means ${path}, but the data of this node are in ./${text}, in a folder named "~": move them, or write ./${text}`,
    };
  }
  return { kind: 'path', path };
};
