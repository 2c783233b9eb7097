/** Makes a cluster enforce the permissions of a backup's source before it gets any of that source's data. */

import { adminRole, anonymous } from '../core/cluster-map/access-policy.ts';
import {
  type AccessChange,
  AccessMode,
  AccessServiceDefinition,
  GetAccessResponse,
} from '../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { clusterCommand } from '../toolkit/output/suggested-command.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { BackupHeader } from './backup-folder.ts';
import { accessChangesMax, type NamedChanges, rulesOf, textOf } from './restore-access.ts';
import type { RestoreFlags } from './restore-notes.ts';

export interface Protection {
  readonly changes: readonly AccessChange[];
  /** True if an operator may have removed what the cluster lacks, as after an application has received a token. */
  readonly isInUse: boolean;
}

const enforce = AccessMode.ACCESS_MODE_ENFORCE;
const premise = "the backup's cluster enforced permissions";
const keepAdvice =
  "To restore under this cluster's current permissions instead, even if they are less strict, add --keep-permissions";

/** Returns `undefined` if there is nothing to carry over. Throws UsageError and CallFailure. */
export async function protectRestoredData(
  client: ClusterClient,
  { access, clusterUid }: BackupHeader,
  flags: RestoreFlags,
): Promise<Protection | undefined> {
  const backedUp = GetAccessResponse.fromJSON(access ?? {});
  // Only a cluster that enforces permissions denies a backup its rules. Then no one but administrators gets access.
  if ((access !== null && backedUp.mode !== enforce) || flags.keepPermissions === true) return undefined;
  const live = await client.query(ClusterServiceDefinition, 'exportConfiguration', {});
  // The source's current rules are newer than those in its backup.
  if (clusterUid !== undefined && live.clusterUid === clusterUid) return undefined;
  const policy = await client.query(AccessServiceDefinition, 'getAccess', {}).catch((cause) => {
    if (!(cause instanceof CallFailure && cause.code === 'PERMISSION_DENIED')) throw cause;
    throw rejection('restoring them requires the administer permission on all buckets', cause);
  });
  const protection = planProtection(rulesOf(backedUp), policy);
  if (protection === undefined) throw rejection('this cluster has other roles or identities');
  const { changes } = protection;
  try {
    for (let from = 0; from < changes.length; from += accessChangesMax) {
      const request = { changes: changes.slice(from, from + accessChangesMax) };
      await client.write((node) => node.call(AccessServiceDefinition, 'changeAccess', request));
    }
  } catch (cause) {
    // Only the node knows which of the new identities the caller's certificate matches.
    if (!(cause instanceof CallFailure && cause.message.includes('lock you out'))) throw cause;
    throw new UsageError(
      `${premise}, but enforcing them here would lock you out. No data was restored. Become an administrator, and run the command again:
  ${clusterCommand(flags, 'access', 'identity', 'restorer', '--role', adminRole.name)}
  export KINDRED_TOKEN=$(${clusterCommand(flags, 'token', 'create', 'restorer')})
${keepAdvice}`,
      { cause },
    );
  }
  return protection;
}

function rejection(problem: string, cause?: unknown): UsageError {
  return new UsageError(`${premise}, but ${problem}. Nothing was restored.\n${keepAdvice}`, { cause });
}

/** Returns `undefined` if the cluster has rules of its own. Its administrators don't count, because the operator needs one. */
function planProtection(saved: NamedChanges, policy: GetAccessResponse): Protection | undefined {
  const present = rulesOf(policy);
  const others = [...present].filter(([name, rule]) => !isAdmin(rule) || !isAdmin(saved.get(name) ?? rule));
  if (others.some(([name, rule]) => textOf(rule) !== textOf(saved.get(name)))) return undefined;
  const changes = [...saved].filter(([name]) => !present.has(name)).map(([, rule]) => rule);
  const isInUse = policy.tokens.some(({ identity }) => !isAdmin(present.get(`identity ${identity}`)));
  // The mode is set last, so unless a restore stopped before that, an operator has deleted the missing rules.
  if (others.length > 0 && changes.length > 0 && (isInUse || policy.mode === enforce)) return undefined;
  // If only administrators are missing, no other rule shows whether an earlier restore added them. The data is protected without them.
  if (policy.mode === enforce && changes.length > 0 && changes.every(isAdmin))
    return { changes: [], isInUse: true };
  if (policy.mode !== enforce) changes.push({ change: { $case: 'mode', value: enforce } });
  return { changes, isInUse };
}

function isAdmin(rule: AccessChange | undefined): boolean {
  const identity = rule?.change?.$case === 'identity' ? rule.change.value : undefined;
  return identity !== undefined && identity.name !== anonymous && identity.roles.includes(adminRole.name);
}
