/**
 * A storage format that the cluster switches to when a client first needs it (core/membership/storage-format.ts). Until then it
 * can go back to earlier releases.
 */

import { OperationError } from '../core/coordinator/failure.ts';
import type { Env } from '../env/env.ts';

export interface FormatOnDemandDependencies {
  readonly env: Env;
  readonly format: number;
  /** The newest format that may be written now. */
  readonly writable: () => number;
}

/** What this node knows of the agreement. */
export interface FormatOutlook {
  /** Checks whether the switch is possible by now. */
  consider(): void;
  /** For each member that prevents the switch, the reason: `n3 is not up`. */
  obstacles(): readonly string[];
}

/** The other members learn of it by gossip, and answer. */
const agreementMsMax = 5_000;

export class FormatOnDemand {
  readonly #deps: FormatOnDemandDependencies;
  readonly #waiting = new Set<() => void>();
  #outlook: FormatOutlook | undefined;
  #isTaken = false;
  /** The members that prevented the switch when a client was last refused. */
  #rejectedFor = '';

  constructor(dependencies: FormatOnDemandDependencies) {
    this.#deps = dependencies;
  }

  get format(): number {
    return this.#deps.format;
  }

  /**
   * Whether a client waits for the format, or another member has it. After a client was refused, the cluster can still go back.
   */
  get isWanted(): boolean {
    return this.#isTaken || this.#waiting.size > 0;
  }

  /** Whether records of the format may be written. */
  get isOpen(): boolean {
    return this.#deps.writable() >= this.#deps.format;
  }

  /** Called once the other members are known. */
  follow(outlook: FormatOutlook): void {
    this.#outlook = outlook;
  }

  /** The store of another member has the format. */
  taken(): void {
    if (this.#isTaken) return;
    this.#isTaken = true;
    this.#outlook?.consider();
  }

  /** Called after any change that may have made the switch possible. */
  changed(): void {
    if (!this.isOpen) return;
    for (const resolve of this.#waiting) resolve();
    this.#waiting.clear();
  }

  /** Resolves when records of the format may be written. Rejects with OperationError if that takes too long. */
  async open(deadlineMs: number): Promise<void> {
    if (this.isOpen) return;
    // Nobody waits for the same members again.
    if (this.#rejectedFor !== '' && this.#obstacles() === this.#rejectedFor)
      throw rejectionFor(this.#rejectedFor);
    const { env } = this.#deps;
    const waitMs = Math.min(deadlineMs - env.clock.monotonicMs(), agreementMsMax);
    const isOpened = await new Promise<boolean>((resolve) => {
      const opened = (): void => {
        timer.cancel();
        resolve(true);
      };
      const timer = env.timers.after(Math.max(0, waitMs), () => {
        this.#waiting.delete(opened);
        resolve(false);
      });
      this.#waiting.add(opened);
      if (this.#waiting.size === 1) this.#outlook?.consider();
    });
    if (isOpened) return;
    this.#rejectedFor = this.#obstacles();
    // The members are still agreeing.
    if (this.#rejectedFor === '') throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
    throw rejectionFor(this.#rejectedFor);
  }

  #obstacles(): string {
    return this.#outlook?.obstacles().join(', ') ?? '';
  }
}

function rejectionFor(obstacles: string): OperationError {
  const problem =
    `this needs a storage format that all members have to take first, once, and ${obstacles}. ` +
    'Try again when every member is up and has this release';
  return new OperationError({ kind: 'not-ready', problem });
}
