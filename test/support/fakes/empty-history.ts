import type { OwnHistory } from '../../../src/linearizable/core/recall.ts';

/** The request history of a store that has never held the key. */
export const emptyHistory: OwnHistory = { has: () => false, show: () => ({ record: undefined }) };
