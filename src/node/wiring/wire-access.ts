/** Decides who may do what on this node, by the cluster map. Counts and logs what is refused. */

import { AccessControl, type RejectedAccess } from '../../access/access-control.ts';
import { AuditLog } from '../../access/audit-log.ts';
import type { JwtVerifier } from '../../access/jwt-verifier.ts';
import type { Config } from '../../config/config.ts';
import { ConfigError } from '../../config/config-error.ts';
import type { AccessPolicy } from '../../core/access/access-policy.ts';
import type { Env } from '../../env/env.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { CounterSeries } from '../../observe/instruments.ts';
import type { Logger } from '../../observe/log.ts';
import type { Metrics } from '../../observe/metrics.ts';

/** The same warning comes at most this often. */
const warningEveryMs = 60_000;

export interface AccessParts {
  readonly control: AccessControl;
  readonly audit: AuditLog | undefined;
  readonly jwt: JwtVerifier | undefined;
}

export interface AccessPartsDependencies {
  readonly env: Env;
  readonly log: Logger;
  readonly layout: ClusterLayout;
  readonly metrics: Metrics;
}

/** Rejects with ConfigError when the audit log cannot be opened. */
export async function wireAccess(
  { env, log, layout, metrics }: AccessPartsDependencies,
  { access, node }: Pick<Config, 'access' | 'node'>,
): Promise<AccessParts> {
  const audit = openAuditLog({ env, log }, { access, node });
  const warnedMs = new Map<string, number>();
  const onRejected = ({ isEnforced, ...rejected }: RejectedAccess): void => {
    const { identity, permission, problem } = rejected;
    metrics.accessRejected.with(identity, isEnforced ? 'refused' : 'reported').add();
    if (isEnforced) audit?.tell({ event: 'refused', ...rejected });
    // Somebody who asks for one bucket after the other must not fill the log.
    const name = `${identity} ${permission.split(':')[0]}`;
    const nowMs = env.clock.monotonicMs();
    if (nowMs - (warnedMs.get(name) ?? Number.NEGATIVE_INFINITY) < warningEveryMs) return;
    warnedMs.set(name, nowMs);
    const what = isEnforced ? 'a call was refused' : 'a call will be refused once permissions are enforced';
    log.warn({ identity, permission }, `${what}: ${problem}`);
  };
  const operations = remembered((identity) => metrics.identityOperations.with(identity));
  const moved = remembered((identity) => metrics.identityBytes.with(identity));
  // The library is loaded only when it is needed, because most nodes do not use it.
  const jwt =
    access.jwt && new (await import('../../access/jwt-verifier.ts')).JwtVerifier({ env, log }, access.jwt);
  if (jwt !== undefined) {
    const { keys } = jwt;
    metrics.jwtKeys.readWith(() => keys.count);
    metrics.jwtKeysAgeSeconds.readWith(() => keys.ageMs / 1000);
    await keys.start();
  }
  const control = new AccessControl(
    {
      clock: env.clock,
      clusterId: layout.map.clusterId,
      policy: (): AccessPolicy | undefined => layout.map.access,
      members: () => layout.members.length,
      onRejected,
      onOperation: (identity) => operations(identity).add(),
      onMoved: (identity, bytes) => moved(identity).add(bytes),
      jwt,
    },
    access,
  );
  return { control, audit, jwt };
}

/** Remembers the series, because looking one up by its labels for each operation would cost more than the counting. */
function remembered(find: (identity: string) => CounterSeries): (identity: string) => CounterSeries {
  const found = new Map<string, CounterSeries>();
  return (identity) => {
    let series = found.get(identity);
    if (series === undefined) {
      series = find(identity);
      found.set(identity, series);
    }
    return series;
  };
}

function openAuditLog(
  dependencies: Pick<AccessPartsDependencies, 'env' | 'log'>,
  { access: { auditLog: path, auditWrites: writes }, node }: Pick<Config, 'access' | 'node'>,
): AuditLog | undefined {
  if (path === undefined) return undefined;
  try {
    return new AuditLog(dependencies, { path, node, writes });
  } catch (error) {
    throw new ConfigError([`access.audit_log: the file cannot be opened: ${(error as Error).message}`]);
  }
}
