/**
 * Tracks the quota usage of identities and buckets on this node. A member may always use an equal share of a quota. If it needs more,
 * it borrows what the other members don't claim (`core/quota-claims.ts`).
 */

import type { Quota } from '../core/cluster-map/access-policy.ts';
import type { QuotaRates } from '../grpc-server/core/caller-rights.ts';
import { Allowance } from './core/allowance.ts';
import {
  decodeClaims,
  encodeClaims,
  entriesInEffect,
  fairShare,
  nextClaim,
  type PeerClaims,
} from './core/quota-claims.ts';

/** The maximum number of tracked identities and buckets. When it is exceeded, all usage is reset. */
const usersMax = 20_000;
/** How many locks a caller can release at once through one node, however small its quota is. */
const releasesAtOnce = 10_000;

/** This node's usage of one limit of one quota. */
interface Meter {
  readonly allowance: Allowance;
  /** Limits the renewals that are admitted while `allowance` is used up. */
  overdraft?: Allowance;
  /** The same for releases. */
  releases?: Allowance;
  /** The limit of the whole cluster. */
  perSecond: number;
  /** The fraction of the limit that this node may use, if that is more than an equal share. */
  share: number;
  /** The usage since the last call to `rebalance`. It is infinite if a request had to wait. */
  wanted: number;
  claim: number;
  previousClaim: number;
}

/** Usage is tracked only for the limits that the quota sets. */
interface Use {
  operations: Meter | undefined;
  bytes: Meter | undefined;
}

export class Quotas {
  readonly #uses = new Map<string, Use>();
  readonly #members: () => number;
  #rebalancedMs = 0;

  constructor(members: () => number) {
    this.#members = members;
  }

  /** Returns how long `user`, an identity or a bucket, must wait before its next operation. */
  waitMs(user: string, quota: Quota, nowMs: number): number {
    const use = this.#useOf(user, quota, nowMs);
    return Math.max(this.#waitMs(use.operations, nowMs), this.#waitMs(use.bytes, nowMs));
  }

  /** Like `waitMs`, but ignores the limit on operations. */
  byteWaitMs(user: string, quota: Quota, nowMs: number): number {
    return this.#waitMs(this.#useOf(user, quota, nowMs).bytes, nowMs);
  }

  /** Returns the delay for a request that is rejected because `waitMs` has just returned a delay. */
  retryAfterMs(user: string, nowMs: number): number {
    const use = this.#uses.get(user);
    const delayOf = (meter: Meter | undefined): number =>
      meter?.allowance.retryAfterMs(this.#rateOf(meter), nowMs) ?? 0;
    return Math.max(delayOf(use?.operations), delayOf(use?.bytes));
  }

  /** See `QuotaAccount.rates`. */
  rates(user: string, quota: Quota, nowMs: number): QuotaRates {
    const { operations, bytes } = this.#useOf(user, quota, nowMs);
    const rateOf = (meter: Meter | undefined): number =>
      meter === undefined ? Number.POSITIVE_INFINITY : this.#rateOf(meter);
    return { operations: rateOf(operations), bytes: rateOf(bytes) };
  }

  /** See `QuotaAccount.waitMs`. */
  refillMs(user: string, quota: Quota, spareSeconds: number, nowMs: number): number {
    const { operations, bytes } = this.#useOf(user, quota, nowMs);
    let waitMs = 0;
    for (const meter of [operations, bytes]) {
      if (meter === undefined) continue;
      const perSecond = this.#rateOf(meter);
      const seconds = spareSeconds - meter.allowance.leftAt(perSecond, nowMs) / perSecond;
      if (seconds <= 0) continue;
      meter.wanted = Number.POSITIVE_INFINITY;
      waitMs = Math.max(waitMs, Math.ceil(1000 * seconds));
    }
    return waitMs;
  }

  #useOf(user: string, { operations, bytes }: Quota, nowMs: number): Use {
    let use = this.#uses.get(user);
    if (use === undefined) {
      if (this.#uses.size >= usersMax) this.#uses.clear();
      use = { operations: undefined, bytes: undefined };
      this.#uses.set(user, use);
    }
    use.operations = this.#meter(use.operations, operations, nowMs);
    use.bytes = this.#meter(use.bytes, bytes, nowMs);
    return use;
  }

  /**
   * Returns true if the renewal of a lease may start although `waitMs` has just returned a delay. The renewal still counts toward the
   * quota, so other requests wait longer. Overdrafts have the same rate limit as the quota, which bounds the debt.
   */
  overdraw(user: string, renewalBytes: number, nowMs: number): boolean {
    const use = this.#uses.get(user);
    const overdrafts = [use?.operations, use?.bytes].map((meter) => {
      if (meter === undefined) return undefined;
      const perSecond = this.#rateOf(meter);
      meter.overdraft ??= new Allowance(perSecond, nowMs);
      return { allowance: meter.overdraft, waitMs: meter.overdraft.waitMs(perSecond, nowMs) };
    });
    if (overdrafts.some((overdraft) => overdraft !== undefined && overdraft.waitMs > 0)) return false;
    const [operations, bytes] = overdrafts;
    operations?.allowance.use(1);
    bytes?.allowance.use(renewalBytes);
    return true;
  }

  /**
   * Like `overdraw`, for the release of a lock. Every lock was acquired within the quota, so releases can't outpace it for long.
   * The limit only stops a flood of other deletions, which look the same.
   */
  mayRelease(user: string, nowMs: number): boolean {
    const meter = this.#uses.get(user)?.operations;
    if (meter === undefined) return true;
    // The locks may have been acquired through other nodes, so this node's share isn't enough.
    meter.releases ??= new Allowance(meter.perSecond, nowMs, releasesAtOnce);
    if (meter.releases.waitMs(meter.perSecond, nowMs) > 0) return false;
    meter.releases.use(1);
    return true;
  }

  begun(user: string, operations = 1): void {
    charge(this.#uses.get(user)?.operations, operations);
  }

  moved(user: string, bytes: number): void {
    charge(this.#uses.get(user)?.bytes, bytes);
  }

  /** Adjusts this node's shares to the gossip entries of all other members, and returns its own entry. Call it every few seconds. */
  rebalance(others: readonly PeerClaims[], nowMs: number): string {
    const seconds = Math.max(1, nowMs - this.#rebalancedMs) / 1000;
    this.#rebalancedMs = nowMs;
    const meters = [...this.#uses].flatMap(([user, use]) =>
      (['operations', 'bytes'] as const).flatMap((limit) => {
        const meter = use[limit];
        if (meter === undefined) return [];
        const claim = nextClaim(meter.claim, meter.wanted / seconds / meter.perSecond, this.#members());
        return { name: `${limit} ${user}`, meter, claim };
      }),
    );
    const entry = encodeClaims(meters.flatMap(({ name, claim }) => (claim > 0 ? [[name, claim]] : [])));
    const published = decodeClaims(entry);
    const peers = entry === '' ? [] : entriesInEffect(others).map(decodeClaims);
    for (const { name, meter } of meters) {
      const claim = published.of(name) ?? 0;
      // Use a claim only after two periods. By then, members that became busy at the same time have heard of each other.
      const known = Math.min(claim, meter.claim, meter.previousClaim);
      meter.share = known === 0 ? 0 : Math.min(known, fairShare(name, peers));
      meter.previousClaim = meter.claim;
      meter.claim = claim;
      meter.wanted = 0;
    }
    return entry;
  }

  #meter(meter: Meter | undefined, perSecond: number | undefined, nowMs: number): Meter | undefined {
    if (perSecond === undefined) return undefined;
    if (meter === undefined) {
      const allowance = new Allowance(perSecond / this.#members(), nowMs);
      return { allowance, perSecond, share: 0, wanted: 0, claim: 0, previousClaim: 0 };
    }
    meter.perSecond = perSecond;
    return meter;
  }

  #waitMs(meter: Meter | undefined, nowMs: number): number {
    if (meter === undefined) return 0;
    const waitMs = meter.allowance.waitMs(this.#rateOf(meter), nowMs);
    if (waitMs > 0) meter.wanted = Number.POSITIVE_INFINITY;
    return waitMs;
  }

  /** Returns this node's part of the limit. */
  #rateOf({ perSecond, share }: Meter): number {
    return Math.max(perSecond / this.#members(), perSecond * share);
  }
}

function charge(meter: Meter | undefined, amount: number): void {
  if (meter === undefined) return;
  meter.allowance.use(amount);
  meter.wanted += amount;
}
