import type { KeyOperations } from '../../../src/linearizable/key-operation.ts';

export const noKeyOperations: KeyOperations = {
  execute: () => Promise.reject(new Error('this test has no linearizable bucket')),
};
