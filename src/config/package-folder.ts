/** The package's root directory. It is located at runtime because this code runs both from `src` and from the bundle in `dist`. */

import { findPackageJSON } from 'node:module';
import { dirname } from 'node:path';

export const packageFolder: string = dirname(findPackageJSON(import.meta.url) as string);
