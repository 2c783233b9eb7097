/** Builds authentication, authorization and the audit log. */

import type { NodeContext } from '../context/node-context.ts';
import { AccessControl } from './access-control.ts';
import { AccessObserver } from './access-observer.ts';
import { AuditLog } from './audit-log.ts';
import type { JwtVerifier } from './jwt-verifier.ts';

export interface Access {
  readonly control: AccessControl;
  readonly audit: AuditLog | undefined;
  readonly jwt: JwtVerifier | undefined;
}

/** Rejects with ConfigError when the audit log cannot be opened. */
export async function buildAccess(
  node: Pick<NodeContext, 'self' | 'config' | 'env' | 'log' | 'layout' | 'metrics'>,
): Promise<Access> {
  const { self, config, env, layout, metrics } = node;
  const { auditLog: path, auditWrites: writes, jwt: jwtConfig } = config.access;
  const audit = path === undefined ? undefined : new AuditLog(node, { path, node: self, writes });
  // Most nodes don't use JWTs, so load the library only when it's needed.
  const jwt = jwtConfig && new (await import('./jwt-verifier.ts')).JwtVerifier(node, jwtConfig);
  if (jwt !== undefined) {
    metrics.jwtKeys.readWith(() => jwt.keys.count);
    metrics.jwtKeysAgeSeconds.readWith(() => jwt.keys.ageMs / 1000);
    await jwt.keys.start();
  }
  const observer = new AccessObserver({ ...node, audit });
  const control = new AccessControl({ clock: env.clock, layout, observer, jwt }, config.access);
  return { control, audit, jwt };
}
