/** Builds authentication, authorization and the audit log. */

import { requiresCredentials } from '../config/open-ports.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { Clock } from '../env/env.ts';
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
  node: Pick<NodeContext, 'self' | 'config' | 'env' | 'clusterTime' | 'log' | 'layout' | 'metrics'>,
): Promise<Access> {
  const { self, config, layout, metrics } = node;
  const env = { ...node.env, clock: tokenClock(node) };
  const { auditLog: path, auditWrites: writes, jwt: jwtConfig } = config.access;
  const audit = path === undefined ? undefined : new AuditLog(node, { path, node: self, writes });
  // Most nodes don't use JWTs, so load the library only when it's needed.
  const jwt = jwtConfig && new (await import('./jwt-verifier.ts')).JwtVerifier({ ...node, env }, jwtConfig);
  if (jwt !== undefined) {
    metrics.jwtKeys.readWith(() => jwt.keys.count);
    metrics.jwtKeysAgeSeconds.readWith(() => jwt.keys.ageMs / 1000);
    await jwt.keys.start();
  }
  const observer = new AccessObserver({ ...node, audit });
  const options = { ...config.access, requiresCredentials: requiresCredentials(config) };
  const control = new AccessControl({ clock: env.clock, layout, observer, jwt }, options);
  return { control, audit, jwt };
}

/** Tokens expire by the cluster's time. While that is in doubt, one slow peer can set it back, so the node uses its own clock. */
function tokenClock({ env: { clock }, clusterTime }: Pick<NodeContext, 'env' | 'clusterTime'>): Clock {
  return {
    monotonicMs: () => clock.monotonicMs(),
    wallMicros() {
      const nowMicros = clusterTime.nowMicros();
      return clusterTime.isInDoubt ? clock.wallMicros() : nowMicros;
    },
  };
}
