/** Records what callers do in the metrics, and what they were denied in the node's log and the audit log as well. */

import type { Env } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { LogThrottle } from '../observe/log-throttle.ts';
import type { Metrics } from '../observe/metrics.ts';
import type { AuditLog } from './audit-log.ts';

/** Something that a caller may not do. */
export interface RejectedAccess {
  /** Empty: the caller is not known. */
  readonly identity: string;
  /** Of the caller. Empty: it has gone. */
  readonly address: string;
  /** Empty: none was asked for, because the caller is not known. */
  readonly permission: string;
  readonly problem: string;
  /** False: it was done all the same, because the policy only reports. */
  readonly isEnforced: boolean;
}

export interface AccessObserverDependencies {
  readonly env: Pick<Env, 'clock'>;
  readonly log: Logger;
  readonly metrics: Pick<Metrics, 'accessRejected' | 'identityOperations' | 'identityBytes'>;
  readonly audit: Pick<AuditLog, 'tell'> | undefined;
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
    if (isEnforced) audit?.tell({ event: 'refused', ...rejected });
    // The key omits the bucket, so that a caller can't flood the log by trying one bucket after another.
    if (!this.#throttle.allows(`${identity} ${permission.split(':')[0]}`, env.clock.monotonicMs())) return;
    const what = isEnforced ? 'a call was refused' : 'a call will be refused once permissions are enforced';
    log.warn({ identity, permission }, `${what}: ${problem}`);
  }

  /** `identity` is empty for an unknown caller. */
  operationStarted(identity: string): void {
    this.#deps.metrics.identityOperations.with(identity).add();
  }

  bytesTransferred(identity: string, bytes: number): void {
    this.#deps.metrics.identityBytes.with(identity).add(bytes);
  }
}
