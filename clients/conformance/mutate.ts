/** Preloaded into a node to plant bugs in the server: `node --import './clients/conformance/mutate.ts?name=ONE&name=ANOTHER'`. */

import { applyVersion } from '../../test/simulation/broken/apply-version.ts';
import { mutationOf } from './mutations.ts';

for (const name of new URL(import.meta.url).searchParams.getAll('name')) applyVersion(mutationOf(name));
