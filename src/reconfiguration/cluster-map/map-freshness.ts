/**
 * Keeps a node from denying a bucket or a permission that a newer cluster map has. A node misses maps while it is down, paused or
 * cut off.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { couldChooseMap, electorateOf } from '../../core/cluster-map/voters.ts';
import type { Failure } from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import { sleep } from '../../env/async.ts';
import type { Peers } from '../../membership/peers.ts';
import type { ConfirmMap } from '../admin/confirm-map.ts';
import { memberTimeoutMs } from '../member-calls.ts';
import type { MapFetcher } from './map-fetcher.ts';

export interface MapFreshnessDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly config: { readonly heartbeat: { readonly intervalMs: number } };
  readonly peers: Pick<Peers, 'isUp' | 'link' | 'heartbeatAgoMs' | 'onViewChange'>;
  readonly fetcher: Pick<MapFetcher, 'learnFrom'>;
  readonly confirmMap: ConfirmMap;
}

/** A confirmation asks every member, so the pause between two of them grows with the cluster. */
const pauseMsPerMember = 1;
/** A node that is cut off can't learn of a revocation, so it trusts its permissions only for this long. */
const cutOffMsMax = 24 * 3_600_000;

const expired = staleMap(
  'this node has been cut off from the voters for a day, so its permissions may have been revoked. Reconnect it, or run "kindred cluster recover"',
);
const cutOff = staleMap("this node can't reach enough members to know the current buckets and permissions");
const behind = staleMap('this node has not received the current buckets and permissions yet');
const unanswered = staleMap('too few members confirmed the current buckets and permissions in time');

export class MapFreshness {
  readonly #deps: MapFreshnessDependencies;
  /** The confirmation that has not started yet. A running one may have asked a member before the caller's request arrived. */
  #queued: Promise<Failure | undefined> | undefined;
  #idle: Promise<unknown> = Promise.resolve();
  #cutOffSinceMs: number | undefined;

  constructor(dependencies: MapFreshnessDependencies) {
    this.#deps = dependencies;
    const { env, layout, peers } = dependencies;
    const update = (): void => {
      if (this.#lacksVoters((node) => !peers.isUp(node))) this.#cutOffSinceMs ??= env.clock.monotonicMs();
      else this.#cutOffSinceMs = undefined;
    };
    peers.onViewChange(update);
    layout.onChange(update);
    update();
  }

  /** Returns a failure if this node's permissions are too old to grant access to keys. */
  expiry(): Failure | undefined {
    const sinceMs = this.#cutOffSinceMs;
    return sinceMs !== undefined && this.#deps.env.clock.monotonicMs() - sinceMs >= cutOffMsMax
      ? expired
      : undefined;
  }

  /** Fetches the map from a connected peer that has a newer one. Never rejects. */
  async catchUp(): Promise<void> {
    const [newer] = this.#newerPeers;
    if (newer !== undefined) await this.#deps.fetcher.learnFrom(newer);
  }

  /** Resolves with `undefined` once this node's map has every change that was acknowledged before the call. */
  readonly confirm = async (deadlineMs: number): Promise<Failure | undefined> => {
    const { env, peers } = this.#deps;
    if (this.#lacksVoters((node) => !peers.isUp(node))) return cutOff;
    const timedOut = Promise.withResolvers<Failure>();
    // Leave the client time to try another node.
    const waitMs = Math.min(memberTimeoutMs, Math.max(0, deadlineMs - env.clock.monotonicMs()) / 2);
    const timer = env.timers.after(waitMs, () => timedOut.resolve(unanswered));
    this.#queued ??= this.#idle.then(() => this.#askMembers());
    return await Promise.race([this.#queued, timedOut.promise]).finally(() => timer.cancel());
  };

  /**
   * Returns a failure if there is a sign that this node has missed a map. Unlike `confirm`, this asks no member, so it is safe to
   * run for unauthenticated callers.
   */
  doubt(): Failure | undefined {
    const { config, layout, peers } = this.#deps;
    if (
      layout.newest > layout.version ||
      electorateOf(layout.map).voters.some(({ node }) => this.#isNewer(node))
    )
      return behind;
    // A node that has just been paused still regards its peers as up.
    const silentMsMax = memberTimeoutMs + config.heartbeat.intervalMs;
    const isAway = (node: NodeId): boolean =>
      !peers.isUp(node) || (peers.heartbeatAgoMs(node) ?? 0) > silentMsMax;
    return this.#lacksVoters(isAway) ? cutOff : undefined;
  }

  async #askMembers(): Promise<Failure | undefined> {
    const { env, layout, confirmMap } = this.#deps;
    this.#queued = undefined;
    const confirming = confirmMap(false);
    const pause = (): Promise<void> => sleep(env.timers, pauseMsPerMember * layout.others.length);
    this.#idle = confirming.then(pause, pause);
    const outcome = await confirming;
    return outcome.kind === 'decided' ? undefined : staleMap(outcome.reason);
  }

  /** Returns true if the voters that are away could have chosen a map without the others. */
  #lacksVoters(isAway: (node: NodeId) => boolean): boolean {
    const { layout } = this.#deps;
    return couldChooseMap(layout, ({ node }) => node !== layout.self.id && isAway(node));
  }

  get #newerPeers(): readonly NodeId[] {
    return this.#deps.layout.others.map(({ id }) => id).filter((id) => this.#isNewer(id));
  }

  #isNewer(node: NodeId): boolean {
    const { layout, peers } = this.#deps;
    return (peers.link(node).peer?.mapNumber ?? 0) > layout.version;
  }
}

function staleMap(problem: string): Failure {
  return { kind: 'stale-map', problem };
}
