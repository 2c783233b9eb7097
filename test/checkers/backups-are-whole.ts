/**
 * Checks that a proven backup holds only whole transactions. The workload has two kinds of keys. Transactions move amounts between
 * accounts, which therefore add up to zero. Other transactions write or delete both keys of a pair, which are therefore equal, also
 * if they are attached to a lease. A pair must not have a value that was rejected, or that was replaced before the backup began.
 *
 * It doesn't check unproven backups, or whether a pair without a value should have one.
 */

export interface PairWrite {
  readonly pair: number;
  /** A unique value, or undefined for a deletion. */
  readonly value: string | undefined;
  readonly callMs: number;
  outcome: { readonly kind: 'applied'; readonly atMs: number } | { readonly kind: 'rejected' | 'unknown' };
}

export interface ProvenBackup {
  readonly begunMs: number;
  readonly balances: readonly number[];
  readonly pairs: readonly (readonly [string | undefined, string | undefined])[];
}

/** Returns the violation, if any. */
export function backupProblem(
  { begunMs, balances, pairs }: ProvenBackup,
  writes: readonly PairWrite[],
): string | undefined {
  const total = balances.reduce((sum, balance) => sum + balance, 0);
  if (total !== 0) return `its accounts add up to ${total}`;
  for (const [pair, [value, other]] of pairs.entries()) {
    if (value !== other) return `pair ${pair} has ${value ?? 'nothing'} and ${other ?? 'nothing'}`;
    if (value === undefined) continue;
    const ofPair = writes.filter((write) => write.pair === pair);
    const saved = ofPair.find((write) => write.value === value)?.outcome;
    if (saved === undefined || saved.kind === 'rejected')
      return `pair ${pair} has the uncommitted value ${value}`;
    const isReplaced = ({ callMs, outcome }: PairWrite): boolean =>
      saved.kind === 'applied' && callMs > saved.atMs && outcome.kind === 'applied' && outcome.atMs < begunMs;
    if (ofPair.some(isReplaced))
      return `pair ${pair} has ${value}, which was replaced before the backup began`;
  }
  return undefined;
}
