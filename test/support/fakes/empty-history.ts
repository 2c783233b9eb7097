import type { OwnHistory } from '../../../src/core/linearizable/request-history.ts';

/** The request history of a store that has never held the key. */
export const emptyHistory: OwnHistory = { has: () => false, show: () => ({ record: undefined }) };
