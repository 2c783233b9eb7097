/** Tracks the quota usage of identities and buckets on this node. Each member of the cluster enforces an equal share of a quota. */

import type { Quota } from '../core/cluster-map/access-policy.ts';
import { Allowance } from './core/allowance.ts';

/** The maximum number of tracked identities and buckets. When it is exceeded, all usage is reset. */
const usersMax = 20_000;

/** Usage is tracked only for the limits that the quota sets. */
interface Use {
  operations: Allowance | undefined;
  bytes: Allowance | undefined;
}

export class Quotas {
  readonly #uses = new Map<string, Use>();
  readonly #members: () => number;

  constructor(members: () => number) {
    this.#members = members;
  }

  /** Returns how long `user`, an identity or a bucket, must wait before its next operation. */
  waitMs(user: string, { operations, bytes }: Quota, nowMs: number): number {
    let use = this.#uses.get(user);
    if (use === undefined) {
      if (this.#uses.size >= usersMax) this.#uses.clear();
      use = { operations: undefined, bytes: undefined };
      this.#uses.set(user, use);
    }
    const members = this.#members();
    use.operations =
      operations === undefined ? undefined : (use.operations ?? new Allowance(operations / members, nowMs));
    use.bytes = bytes === undefined ? undefined : (use.bytes ?? new Allowance(bytes / members, nowMs));
    return Math.max(
      use.operations?.waitMs((operations as number) / members, nowMs) ?? 0,
      use.bytes?.waitMs((bytes as number) / members, nowMs) ?? 0,
    );
  }

  begun(user: string, operations = 1): void {
    this.#uses.get(user)?.operations?.use(operations);
  }

  moved(user: string, bytes: number): void {
    this.#uses.get(user)?.bytes?.use(bytes);
  }
}
