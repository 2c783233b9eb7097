import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { engineSuite } from './engine-suite.ts';
import { openApart } from './open-apart.ts';

engineSuite('memory', openEngine, { persistent: false });
engineSuite('lsm', openEngine, { persistent: true });
engineSuite('lsm', openApart, {
  persistent: true,
  name: 'lsm with all values in separate files',
  tags: ['slow'],
});
engineSuite('btree', openEngine, { persistent: true });
