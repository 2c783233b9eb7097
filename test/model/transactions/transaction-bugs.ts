/** The planted bugs. Each is a simpler design, and its description is a schedule that breaks it. */

export const transactionBugs = {
  'one-batch-per-group':
    'all records are sent in one message, which only one acceptor stores; the next leader recovers some of the keys from that acceptor',
  'abort-without-fence':
    'a waiter finds no decision and discards one intent; the delayed commit then applies the others',
  'read-ignores-intent': 'the client has its response, but a read still returns the old value',
  'failed-check-not-recorded': 'a retry reports a failed check; the delayed original then succeeds',
  'decision-dropped-early':
    'one intent is applied and the decision is dropped; a waiter then discards another intent',
  'lease-checked-before-locking':
    'the lease ends between the check and the lock, so the transaction sees a key that has vanished',
  'keys-read-once':
    'a transaction changes two keys after a read has seen one of them, and before it sees the other',
  'checks-read-before-locking':
    'a checked key changes after it was read, and before the transaction has locked its other keys',
  'joint-read-ignores-intent':
    'a transaction has resolved one key, and a joint read returns it with the old value of another',
} as const;

export type TransactionBug = keyof typeof transactionBugs;
