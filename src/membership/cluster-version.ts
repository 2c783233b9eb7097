/**
 * Switches the cluster to the newest storage format, in the background, as soon as every member can read it. A member that is down
 * is never assumed to have been upgraded, because the switch is permanent. No request waits for the switch or causes it.
 */

import type { NodeContext } from '../context/node-context.ts';
import { newestFormat } from '../core/format-numbers.ts';
import type { NodeId } from '../core/identity.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { encodeFormatEntry, formatsIn, nextFormats } from './core/storage-format.ts';
import type { Peers } from './peers.ts';

export interface ClusterVersionDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout'> {
  readonly identity: IdentityStore;
  /** The newest format that this node reads. See `NodeOverrides.newestFormat`. */
  readonly reads?: number | undefined;
}

type VersionPeers = Pick<Peers, 'gossip' | 'processOf' | 'onViewChange' | 'recheck'>;

/** The keys of the gossip entries. */
const entries = { format: 'storage-format', release: 'version' } as const;

export class ClusterVersion {
  readonly reads: number;
  readonly #deps: ClusterVersionDependencies;
  readonly #onFailed: (error: unknown) => void;
  /** The last known release of each member, which survives a restart. */
  readonly #releases: Map<string, string>;
  #peers: VersionPeers | undefined;
  #generation = 0;
  /** The format that this node's store has on disk. */
  #stored: number;
  #isSaveQueued = false;

  constructor(dependencies: ClusterVersionDependencies) {
    const { log, identity, reads = newestFormat } = dependencies;
    this.reads = reads;
    this.#deps = dependencies;
    this.#onFailed = logFailure(log, "saving the cluster's version");
    this.#releases = new Map(JSON.parse(identity.peerReleases ?? '[]') as [string, string][]);
    this.#stored = identity.format;
  }

  /**
   * The gate for everything that the previous release can't read or do. Once it is true, every member runs this release and can't be
   * rolled back. Code that serves the previous release until then belongs in `src/previous-release`.
   */
  get isUpgraded(): boolean {
    return this.#deps.identity.writtenFormat >= this.reads;
  }

  /** True if a connected member runs the previous release, and would ignore the new fields of a forwarded request. */
  get hasOlderPeer(): boolean {
    const isOlder = (node: NodeId): boolean =>
      (this.#peers?.processOf(node)?.newestStorageFormat ?? this.reads) < this.reads;
    return !this.isUpgraded && this.#deps.layout.others.some(({ id }) => isOlder(id));
  }

  /** Call this before the peers connect. `generation` is the one in this node's handshake. */
  follow(peers: VersionPeers, generation: number): void {
    const { layout } = this.#deps;
    this.#peers = peers;
    this.#generation = generation;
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
      this.#consider();
    });
    this.#consider();
    this.#announce();
  }

  /** Takes note of an accepted peer. The store adopts the peer's format, because the peer may already be sending records in it. */
  checkHandshake(peer: Hello): void {
    const { identity } = this.#deps;
    this.#noteRelease(peer.nodeId, peer.softwareVersion);
    this.#raise(peer.storageFormat);
    // The peer knows of a member whose store has data but no UID.
    if (identity.foundingRecord?.requiresUid === true && peer.requiresUid !== true)
      identity.saveFoundingRecord({ ...identity.foundingRecord, requiresUid: false }).catch(this.#onFailed);
  }

  /** The release that a member runs, or ran when this store last heard of it. */
  releaseOf(node: string): string | undefined {
    return this.#peers?.processOf(node)?.softwareVersion ?? this.#releases.get(node);
  }

  /** Takes the next step of the format switch, if the other members are ready for it. */
  #consider(): void {
    const { identity, layout } = this.#deps;
    const peers = this.#peers;
    if (peers === undefined || this.isUpgraded) return;
    const others = layout.others.map(({ id }) => {
      const handshake = peers.processOf(id);
      // A handshake may report a format that isn't on disk yet, so only gossip counts.
      const running = handshake && { reads: handshake.newestStorageFormat, generation: handshake.generation };
      return formatsIn(peers.gossip.state.get(id, entries.format), running);
    });
    const own = { reads: this.reads, holds: identity.format, writes: identity.writtenFormat };
    const { holds, writes } = nextFormats(own, others);
    this.#raise(holds);
    if (writes > own.writes) identity.noteWrittenFormat(writes).then(() => this.#announce(), this.#onFailed);
  }

  #raise(format: number): void {
    const { identity, log } = this.#deps;
    if (format <= identity.format) return;
    // Peers take an announced format as a guarantee that the previous release rejects this directory, so it must be on disk.
    identity.saveFormat(format).then(() => {
      this.#stored = format;
      this.#announce();
    }, this.#onFailed);
    // A store that this process created has no release to return to.
    if (identity.openedAtMark > 0)
      log.info(
        { format },
        `upgrading the store to storage format ${format}: every member is upgraded, and none can be rolled back any more`,
      );
    this.#peers?.recheck();
  }

  #announce(): void {
    const entry = encodeFormatEntry(this.#stored, this.#generation, this.#deps.identity.writtenFormat);
    this.#peers?.gossip.state.set(entries.format, entry);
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
