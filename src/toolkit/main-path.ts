/** The script to run when starting a Kindred node as a child process. */

import { join } from 'node:path';
import { packageFolder } from '../config/package-folder.ts';

export const mainPath: string = join(packageFolder, 'bin', 'kindred.js');
