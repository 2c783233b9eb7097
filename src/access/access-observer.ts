/** Records callers' usage in the metrics. Also writes denials to the node's log and the audit log. */

import type { NodeContext } from '../context/node-context.ts';
import { LogThrottle } from '../observe/log-throttle.ts';
import type { AuditLog } from './audit-log.ts';

export interface RejectedAccess {
  /** Empty for an unauthenticated caller. */
  readonly identity: string;
  /** Empty if the caller has disconnected. */
  readonly address: string;
  /** Empty if authentication failed before a permission was checked. */
  readonly permission: string;
  readonly problem: string;
  /** False in `report` mode, where the request still runs. */
  readonly isEnforced: boolean;
}

export interface AccessObserverDependencies extends Pick<NodeContext, 'env' | 'log' | 'metrics'> {
  readonly audit: Pick<AuditLog, 'record'> | undefined;
}

const warningIntervalMs = 60_000;

export class AccessObserver {
  readonly #deps: AccessObserverDependencies;
  readonly #throttle = new LogThrottle(warningIntervalMs);

  constructor(deps: AccessObserverDependencies) {
    this.#deps = deps;
  }

  rejected({ isEnforced, ...rejected }: RejectedAccess): void {
    const { env, log, metrics, audit } = this.#deps;
    const { identity, permission, problem } = rejected;
    metrics.accessRejected.with(identity, isEnforced ? 'refused' : 'reported').add();
    if (isEnforced) audit?.record({ event: 'refused', ...rejected });
    // The throttle key omits the bucket, so that a caller can't flood the log by trying one bucket after another.
    if (!this.#throttle.allows(`${identity} ${permission.split(':')[0]}`, env.clock.monotonicMs())) return;
    const what = isEnforced ? 'a call was rejected' : 'a call will be rejected once permissions are enforced';
    log.warn({ identity, permission }, `${what}: ${problem}`);
  }

  operationStarted(identity: string): void {
    this.#deps.metrics.identityOperations.with(identity).add();
  }

  bytesTransferred(identity: string, bytes: number): void {
    this.#deps.metrics.identityBytes.with(identity).add(bytes);
  }
}
