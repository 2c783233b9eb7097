import { AccessControl } from '../../access/access-control.ts';
import { AccessObserver } from '../../access/access-observer.ts';
import { AuditLog } from '../../access/audit-log.ts';
import type { JwtVerifier } from '../../access/jwt-verifier.ts';
import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { Config } from '../../config/config.ts';
import type { Env } from '../../env/env.ts';
import type { Logger } from '../../observe/log.ts';
import type { Metrics } from '../../observe/metrics.ts';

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
  const { auditLog: path, auditWrites: writes } = access;
  const audit = path === undefined ? undefined : new AuditLog({ env, log }, { path, node, writes });
  // Most nodes don't use JWTs, so load the library only when it's needed.
  const jwt =
    access.jwt && new (await import('../../access/jwt-verifier.ts')).JwtVerifier({ env, log }, access.jwt);
  if (jwt !== undefined) {
    metrics.jwtKeys.readWith(() => jwt.keys.count);
    metrics.jwtKeysAgeSeconds.readWith(() => jwt.keys.ageMs / 1000);
    await jwt.keys.start();
  }
  const observer = new AccessObserver({ env, log, metrics, audit });
  return { control: new AccessControl({ clock: env.clock, layout, observer, jwt }, access), audit, jwt };
}
