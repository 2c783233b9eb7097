import type { KeyOperations } from '../../../src/linearizable/key-operation.ts';
import type { TransactionDependencies } from '../../../src/transaction/api/transaction-call.ts';

const unexpected = (): Promise<never> => Promise.reject(new Error('this test has no linearizable bucket'));

export const noKeyOperations: KeyOperations = { execute: unexpected };

export const noTransactions: Pick<TransactionDependencies, 'transactions'> = {
  transactions: { execute: unexpected, check: unexpected, read: unexpected },
};
