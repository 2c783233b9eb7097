/** How to start a Node.js process that runs seeds. None of these options changes what a seed does. */

import { join } from 'node:path';
import { root } from '../../../tools/command.ts';

/** A seed allocates many short-lived objects. A larger young generation saves about a tenth of its CPU time. */
export const seedProcessFlags: readonly string[] = ['--min-semi-space-size=32', '--max-semi-space-size=64'];

/** The compile cache saves about a second per process. Node.js checks each entry against its source, so planted bugs still apply. */
export const seedProcessEnvironment: NodeJS.ProcessEnv = {
  NODE_COMPILE_CACHE: join(root, 'node_modules/.cache/compiled'),
  ...process.env,
};

/** A seed that takes longer than this is considered hung. */
export const seedHangMs = 180_000;
