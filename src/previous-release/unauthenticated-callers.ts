/** Release 0.8.0 serves callers without credentials unless it enforces permissions. An upgraded node would reject each of their requests. */

import type { Config } from '../config/config.ts';
import { ConfigError } from '../config/config-error.ts';
import { requiresCredentials } from '../config/open-ports.ts';
import type { AccessPolicy } from '../core/cluster-map/access-policy.ts';

/** Call this while a node can still be rolled back, and before its peers learn of its release. Throws ConfigError. */
export function requireSameCallers(config: Config, policy: AccessPolicy | undefined): void {
  if (!requiresCredentials(config) || policy?.mode === 'enforce') return;
  throw new ConfigError([
    'clients without a certificate or a token would now be rejected, because this node serves other hosts. To keep serving them, add ' +
      '--insecure or set KINDRED_INSECURE=true, and remove that after the upgrade, once every client has credentials ' +
      '(docs/operating/security.md). If every client already has a certificate, set tls.client_certificates to required instead',
  ]);
}
