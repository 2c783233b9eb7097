/**
 * Checks that every backup that succeeds holds only whole transactions. The workload has two kinds of keys. Transactions move amounts between
 * accounts, which therefore add up to zero. Other transactions write or delete both keys of a pair, which are therefore equal, also
 * if they are attached to a lease. A pair must not have a value that was rejected, or that was replaced before the backup began.
 * It may be absent only if it had never been written, or if the same holds for a deletion or a write with a lease.
 */

export interface PairWrite {
  readonly pair: number;
  /** A unique value, or undefined for a deletion. */
  readonly value: string | undefined;
  readonly isLeased?: boolean;
  readonly callMs: number;
  outcome: { readonly kind: 'applied'; readonly atMs: number } | { readonly kind: 'rejected' | 'unknown' };
}

export interface FinishedBackup {
  readonly begunMs: number;
  readonly balances: readonly number[];
  readonly pairs: readonly (readonly [string | undefined, string | undefined])[];
}

/** Returns the violation, if any. */
export function backupProblem(
  { begunMs, balances, pairs }: FinishedBackup,
  writes: readonly PairWrite[],
): string | undefined {
  const total = balances.reduce((sum, balance) => sum + balance, 0);
  if (total !== 0) return `its accounts add up to ${total}`;
  for (const [pair, [value, other]] of pairs.entries()) {
    if (value !== other) return `pair ${pair} has ${value ?? 'nothing'} and ${other ?? 'nothing'}`;
    const ofPair = writes.filter((write) => write.pair === pair);
    const earlier = ofPair.filter(({ outcome }) => outcome.kind === 'applied' && outcome.atMs < begunMs);
    const isReplaced = ({ outcome }: PairWrite): boolean =>
      outcome.kind === 'applied' && earlier.some(({ callMs }) => callMs > outcome.atMs);
    const sources = ofPair.filter(
      (write) =>
        write.outcome.kind !== 'rejected' &&
        (write.value === value || (value === undefined && write.isLeased)),
    );
    if (!sources.every(isReplaced)) continue;
    if (value !== undefined)
      return sources.length === 0
        ? `pair ${pair} has the uncommitted value ${value}`
        : `pair ${pair} has ${value}, which was replaced before the backup began`;
    if (earlier.length > 0) return `pair ${pair} is missing`;
  }
  return undefined;
}
