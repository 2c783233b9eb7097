/**
 * Decides whether this node may use a feature that earlier releases lack. No other part of a node reads the members' releases.
 *
 * The cluster's storage format locks out the releases that can't read it, so every member has the features of that format. For a
 * newer feature, a member that is down is never assumed to have been upgraded. It blocks a new format, because that step is final,
 * and otherwise counts as the release that it last ran.
 */

import type { NodeContext } from '../context/node-context.ts';
import {
  type Capability,
  hasCapability,
  isStoredFeature,
  oldestReaderOf,
  type StoredFeature,
  storedFeatures,
} from '../core/capabilities.ts';
import { OperationError } from '../core/failure.ts';
import { firstFormat, newestFormat, shardsFormat } from '../core/format-numbers.ts';
import type { NodeId } from '../core/identity.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { formatOf, newestFormatOf } from '../peer-link/compatibility.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { encodeFormatEntry, formatsIn, impliedFormat, nextFormats } from './core/storage-format.ts';
import type { Peers } from './peers.ts';

export interface ClusterVersionDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly identity: IdentityStore;
  /** See `NodeOverrides.newestFormat`. */
  readonly forcedFormat?: number | undefined;
}

/** The part of `ClusterVersion` that requests use. */
export type Features = Pick<ClusterVersion, 'has' | 'enable' | 'tryEnable'>;

/** A member that prevents a format. `release` is undefined if the member is down. */
export interface Obstacle {
  readonly node: NodeId;
  readonly release: string | undefined;
}

type VersionPeers = Pick<Peers, 'gossip' | 'processOf' | 'onViewChange' | 'recheck'>;

/** The keys of the gossip entries. */
const entries = { format: 'storage-format', release: 'version', founding: 'founding' } as const;
/** How long a request waits for the other members to learn of the format switch through gossip and switch too. */
const agreementMsMax = 5_000;

export class ClusterVersion {
  readonly #deps: ClusterVersionDependencies;
  readonly #onFailed: (error: unknown) => void;
  /** The last known release of each member, which survives a restart. */
  readonly #releases: Map<string, string>;
  readonly #wanted = new Set<number>();
  /** The format that each waiting request needs. A request that has given up can't trigger an upgrade later. */
  readonly #waiting = new Map<() => void, number>();
  /** Why the last rejected request couldn't use each feature, such as `n3 is not up`. */
  readonly #rejectedFor = new Map<StoredFeature, string>();
  #peers: VersionPeers | undefined;
  #generation = 0;
  /** The format that this node's store has on disk. */
  #stored: number;
  #isSaveQueued = false;

  constructor(dependencies: ClusterVersionDependencies) {
    const { log, identity, forcedFormat } = dependencies;
    this.#deps = dependencies;
    this.#onFailed = logFailure(log, "saving the cluster's version");
    this.#releases = new Map(JSON.parse(identity.peerReleases ?? '[]') as [string, string][]);
    this.#stored = identity.format;
    if (forcedFormat !== undefined) this.#wanted.add(forcedFormat);
  }

  /** Call this before the peers connect. `generation` is the one in this node's handshake. */
  follow(peers: VersionPeers, generation: number): void {
    const { identity, layout } = this.#deps;
    this.#peers = peers;
    this.#generation = generation;
    // Peers take an announced format as a guarantee that older releases will refuse to open this directory, so it must be on disk.
    identity.onFormatStored((format) => {
      this.#stored = format;
      this.#announce();
      this.#consider();
    });
    peers.gossip.onNews((news) => {
      for (const { node, entries: changed } of news)
        for (const { key, value } of changed) if (key === entries.release) this.#noteRelease(node, value);
      this.#consider();
    });
    peers.onViewChange(() => this.#consider());
    layout.onChange(() => {
      // A new node may reuse the ID of a former member.
      for (const node of this.#releases.keys())
        if (!layout.isMember(node)) this.#noteRelease(node, undefined);
    });
    this.#consider();
    this.#announce();
  }

  /** Takes note of an accepted peer. The store adopts the peer's format, because the peer may already be sending records in it. */
  checkHandshake(peer: Hello): void {
    const { identity } = this.#deps;
    this.#noteRelease(peer.nodeId, peer.softwareVersion);
    this.#raise(formatOf(peer));
    // A member that runs an earlier release will still lack the UID after it has stored data.
    if (identity.foundingRecord?.requiresUid === true && peer.requiresUid !== true)
      identity.saveFoundingRecord({ ...identity.foundingRecord, requiresUid: false }).catch(this.#onFailed);
  }

  /** Returns true if this node may use the feature now. */
  has(feature: StoredFeature | Capability): boolean {
    const { identity, layout } = this.#deps;
    if (isStoredFeature(feature)) return identity.writtenFormat >= storedFeatures[feature];
    return this.#isImplied(feature) || layout.others.every(({ id }) => this.memberHas(id, feature));
  }

  /** Like `has`, but for a feature that concerns only this node and one member. */
  memberHas(node: string, capability: Capability): boolean {
    return this.#isImplied(capability) || hasCapability(this.releaseOf(node), capability);
  }

  /** The release that a member runs, or ran when this store last heard of it. */
  releaseOf(node: string): string | undefined {
    return this.#peers?.processOf(node)?.softwareVersion ?? this.#releases.get(node);
  }

  /** Returns the members that keep this store from adopting a format. Down members can't block one that is already `adopted`. */
  obstaclesTo(format: number, adopted: number = this.#deps.identity.format): readonly Obstacle[] {
    return this.#deps.layout.others.flatMap(({ id: node }) => {
      const handshake = this.#peers?.processOf(node);
      const reads = handshake === undefined ? adopted : newestFormatOf(handshake);
      return reads >= format ? [] : { node, release: handshake?.softwareVersion };
    });
  }

  /** Returns the members that keep the cluster from enabling a feature. */
  holdingBack(feature: StoredFeature): readonly Obstacle[] {
    return this.has(feature) ? [] : this.obstaclesTo(storedFeatures[feature], firstFormat);
  }

  /** Enables the feature in the background, as soon as every member allows it. */
  want(feature: StoredFeature): void {
    if (this.#wanted.has(storedFeatures[feature])) return;
    this.#wanted.add(storedFeatures[feature]);
    this.#consider();
  }

  /** Like `enable`, but for a request that can do without the feature. It doesn't wait if a member prevents the switch. */
  async tryEnable(feature: StoredFeature, deadlineMs: number): Promise<void> {
    if (!this.has(feature) && this.#obstacleText(feature) === '') await this.#waitFor(feature, deadlineMs);
  }

  /** Resolves once this node may use the feature, which rules out a downgrade. Rejects with OperationError. */
  async enable(feature: StoredFeature, deadlineMs: number): Promise<void> {
    if (this.has(feature)) return;
    // Fail fast if the same members still prevent the switch.
    const isHopeless = this.#obstacleText(feature) === this.#rejectedFor.get(feature);
    if (!isHopeless && (await this.#waitFor(feature, deadlineMs))) return;
    const obstacles = this.#obstacleText(feature);
    if (obstacles === '') throw new OperationError({ kind: 'expired', outcome: 'not-applied' });
    this.#rejectedFor.set(feature, obstacles);
    const problem =
      `this request needs a one-time storage format upgrade on all members, but ${obstacles}. ` +
      'Try again when every member is up and runs this release';
    throw new OperationError({ kind: 'not-ready', problem });
  }

  #isImplied(capability: Capability): boolean {
    return hasCapability(oldestReaderOf(this.#deps.identity.format), capability);
  }

  #obstacleText(feature: StoredFeature): string {
    return this.holdingBack(feature)
      .map(({ node, release }) => `${node} ${release === undefined ? 'is not up' : 'runs an older release'}`)
      .join(', ');
  }

  #waitFor(feature: StoredFeature, deadlineMs: number): Promise<boolean> {
    const { env } = this.#deps;
    const waitMs = Math.min(deadlineMs - env.clock.monotonicMs(), agreementMsMax);
    return new Promise<boolean>((resolve) => {
      const end = (): void => {
        timer.cancel();
        this.#waiting.delete(end);
        resolve(this.has(feature));
      };
      const timer = env.timers.after(Math.max(0, waitMs), end);
      this.#waiting.set(end, storedFeatures[feature]);
      this.#consider();
    });
  }

  /** Takes the next step of the format switch, if the other members are ready for it. */
  #consider(): void {
    const { identity, layout, forcedFormat: reads = newestFormat } = this.#deps;
    const peers = this.#peers;
    if (peers === undefined || identity.writtenFormat >= reads) return;
    const entryOf = (node: NodeId, key: string): string | undefined => peers.gossip.state.get(node, key);
    const others = layout.others.map(({ id }) => {
      const handshake = peers.processOf(id);
      // A handshake may report a format that isn't on disk yet, so only gossip counts.
      const running = handshake && { reads: newestFormatOf(handshake), generation: handshake.generation };
      return formatsIn(entryOf(id, entries.format), running);
    });
    const foundings = layout.others.map(({ id }) => entryOf(id, entries.founding));
    const founded = identity.foundingRecord?.format ?? impliedFormat(identity.founding, foundings);
    const own = { reads, holds: identity.format, writes: Math.max(identity.writtenFormat, founded) };
    const { holds, writes } = nextFormats(own, [...this.#wanted, ...new Set(this.#waiting.values())], others);
    this.#raise(holds);
    if (writes <= Math.max(firstFormat, identity.writtenFormat)) return;
    identity.noteWrittenFormat(writes).then(() => this.#announce(), this.#onFailed);
    for (const [end, format] of this.#waiting) if (format <= writes) end();
  }

  #raise(format: number): void {
    const { identity, log } = this.#deps;
    if (format <= identity.format) return;
    identity.raiseFormat(format).catch(this.#onFailed);
    // A store that this process created has no earlier release to return to.
    if (identity.openedAtMark > 0)
      log.info(
        { format },
        `upgrading the store to storage format ${format}: it cannot be downgraded to a release that does not support this format`,
      );
    this.#peers?.recheck();
  }

  #announce(): void {
    const { writtenFormat, founding } = this.#deps.identity;
    const state = this.#peers?.gossip.state;
    // Only releases 0.6.0 and 0.7.0 need this entry (`impliedFormat`).
    state?.set(entries.founding, writtenFormat >= shardsFormat ? 'native' : founding);
    // Peers assume the first format if there is no entry.
    if (this.#stored > firstFormat)
      state?.set(entries.format, encodeFormatEntry(this.#stored, this.#generation, writtenFormat));
  }

  #noteRelease(node: string, release: string | undefined): void {
    if (this.#releases.get(node) === release) return;
    if (release === undefined) this.#releases.delete(node);
    else this.#releases.set(node, release);
    if (this.#isSaveQueued) return;
    this.#isSaveQueued = true;
    // One round of gossip can name hundreds of members.
    this.#deps.env.timers.endOfTick(() => {
      this.#isSaveQueued = false;
      this.#deps.identity.savePeerReleases(JSON.stringify([...this.#releases])).catch(this.#onFailed);
    });
  }
}
