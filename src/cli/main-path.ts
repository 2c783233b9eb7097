/** The entry point for spawning a node process. */

import { join } from 'node:path';
import { packageFolder } from '../config/package-folder.ts';

export const mainPath: string = join(packageFolder, 'bin', 'kindred.js');
