import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { diskEngines } from './engine/disk-engines.ts';
import { engineSuite } from './engine-suite.ts';

engineSuite({ name: 'memory', kind: 'memory', open: openEngine });
for (const engine of diskEngines) engineSuite(engine);
