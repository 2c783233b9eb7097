import { join } from 'node:path';
import { root } from '../../../tools/command.ts';

/** The environment variable that names the bundle. It has no `KINDRED_` prefix, because nodes read such variables as settings. */
export const programVariable = 'TEST_PROGRAM';

/** The script to pass to Node.js: the bundle from `compile-once.ts` under Vitest, and the sources otherwise. */
export const program: string = process.env[programVariable] ?? join(root, 'src/main.ts');
