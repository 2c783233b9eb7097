/** `copies-left.ts` computes what a key's replicas may have lost. Whatever that excuses must also match an exemption. */

import { lossesOfReplicas, quorumOf } from './copies-left.ts';
import { type ExemptionName, isExempt, uncounted } from './exemptions.ts';
import type { Attempt, KeyHistory, RunHistory, Violation } from './history.ts';
import { isLocal, isQuorum } from './regional-quorums.ts';

/** Runs the check with and without the key's losses. Returns what the losses can't explain, or what no exemption covers. */
export function despiteLosses(
  key: KeyHistory,
  run: RunHistory,
  check: (key: KeyHistory, run: RunHistory) => readonly Violation[],
): readonly Violation[] {
  const violations = check(key, run);
  if (violations.length > 0 || lossesOfReplicas(key, run).length === 0) return violations;
  const lossless = { ...run, memoryLosses: [], ignoredLosses: run.memoryLosses };
  // The checkers cache their results by key, so they get a copy.
  return uncounted(() => check({ ...key }, lossless)).filter((violation) => {
    // No client has seen a version whose dot is reused after a power failure.
    if (violation.checker === 'dot-names-one-value') return false;
    const name = exemptionOf(violation, key, run);
    return name === undefined || !isExempt(name);
  });
}

export function hasLostMajority(
  key: Pick<KeyHistory, 'bucket' | 'key' | 'currentReplicas' | 'formerReplicas' | 'replicasLeast'>,
  run: Pick<RunHistory, 'memoryLosses'>,
): boolean {
  const lostDisks = lossesOfReplicas(key, run).filter(({ lost }) => lost !== 'unsynced');
  const replicas = key.replicasLeast ?? key.currentReplicas.length;
  return new Set(lostDisks.map(({ node }) => node)).size >= quorumOf(replicas);
}

function exemptionOf(violation: Violation, key: KeyHistory, run: RunHistory): ExemptionName | undefined {
  const losses = lossesOfReplicas(key, run);
  const attempts = key.attempts.filter(({ id }) => violation.attempts.includes(id));
  const lostPower = losses.some(({ lost }) => lost === 'unsynced');
  if (attempts.some((attempt) => isWeak(key, attempt)) || (lostPower && key.attempts.some(isUnsynced)))
    return 'weaker-settings';
  if (hasLostMajority(key, run)) return 'lost-disks';
  return key.placements !== undefined && attempts.some(({ level }) => isLocal(level))
    ? 'local-level'
    : undefined;
}

function isWeak(key: KeyHistory, attempt: Attempt): boolean {
  const { outcome } = attempt;
  return !isQuorum(key, attempt) || ('hinted' in outcome && outcome.hinted > 0);
}

function isUnsynced(attempt: Attempt): boolean {
  return attempt.kind === 'write' && attempt.durability !== 'sync-quorum';
}
