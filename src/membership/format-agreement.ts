/** Runs this node's side of the storage format negotiation (membership/core/storage-format.ts). */

import type { NodeContext } from '../context/node-context.ts';
import { closedEpochsFormat, firstFormat } from '../core/format-numbers.ts';
import { nativeFormat } from '../core/founding.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { formatOf, newestFormatOf } from '../peer-link/compatibility.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import {
  encodeFormatEntry,
  formatIn,
  formatToHold,
  formatToWrite,
  type StorageFormats,
  targetFormat,
  writtenIn,
} from './core/storage-format.ts';
import type { FormatOnDemand } from './format-on-demand.ts';
import type { NodeGossip } from './gossip/node-gossip.ts';
import type { Peers } from './peers.ts';

/** The key of the gossip entry. */
const formatEntry = 'storage-format';

export interface FormatAgreementDependencies extends Pick<NodeContext, 'log' | 'layout'> {
  /** Returns the format that the cluster may write without negotiating it. See `foundingFormatOf`. */
  readonly foundingFormat: (isLayoutAccepted: boolean) => number;
  readonly identity: Pick<
    IdentityStore,
    | 'format'
    | 'writtenFormat'
    | 'raiseFormat'
    | 'noteWrittenFormat'
    | 'onFormatStored'
    | 'layoutWitnesses'
    | 'founding'
    | 'openedAtMark'
  >;
  readonly peers: Peers;
  readonly gossip: NodeGossip;
  /** Vector clock compaction, which needs `closedEpochsFormat`. */
  readonly closing: {
    readonly isFormatWanted: boolean;
    wantFormat(): void;
    onFormatWanted(listener: () => void): void;
  };
  /** The formats that client requests may need, oldest first. */
  readonly onDemand: readonly FormatOnDemand[];
}

export interface FormatAgreementOptions {
  /** The generation that this process reports in its handshake. */
  readonly generation: number;
  /** Makes the node switch to this format even if no feature needs it. Tests use this option to simulate another release. */
  readonly forcedFormat?: number | undefined;
}

export class FormatAgreement {
  readonly #deps: FormatAgreementDependencies;
  readonly #options: FormatAgreementOptions;
  /** The format that this node's store has on disk. */
  #stored: number;
  /** True if this node started with a changed layout, which other members have to accept first. */
  readonly #needsWitnesses: boolean;

  constructor(deps: FormatAgreementDependencies, options: FormatAgreementOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#stored = deps.identity.format;
    this.#needsWitnesses = deps.identity.layoutWitnesses.length > 0;
  }

  /** Announces this node's format, and subscribes to the events that may make a format upgrade possible. */
  start(): void {
    const { identity, peers, gossip, closing, onDemand } = this.#deps;
    const consider = (): void => {
      this.consider();
      for (const format of onDemand) format.changed();
    };
    // Announce a format only after it has been saved to disk. Peers take the announcement as a guarantee that older releases will
    // refuse to open this data directory.
    identity.onFormatStored((format) => {
      this.#stored = format;
      this.#notify();
      // Check again, because a new cluster map may have upgraded the store's format.
      consider();
    });
    this.#notify();
    gossip.onNews((news) => {
      for (const { node, entries } of news)
        if (entries.some(({ key }) => key === formatEntry)) this.#follow(node);
      consider();
    });
    closing.onFormatWanted(consider);
    for (const each of onDemand) each.follow({ consider, obstacles: () => this.#obstaclesTo(each.format) });
    peers.onViewChange(consider);
    // A node without peers gets none of these events, so check once now.
    consider();
    if (this.#needsWitnesses) void peers.joined.then(() => this.#adoptFoundingFormat());
  }

  /** The newest format that may be written. Every member can read this format and can't be downgraded below it. */
  get writable(): number {
    return Math.max(firstFormat, this.#deps.identity.writtenFormat);
  }

  /** Upgrades this store to a newly accepted peer's format, because the peer may already be sending records in that format. */
  checkHandshake(peer: Hello): void {
    this.#adoptFoundingFormat();
    const format = formatOf(peer);
    if (format > this.#deps.identity.format) this.#raise(format);
  }

  /**
   * Adopts the storage format that the initial configuration requires. Call this once peers have accepted
   * this node's configuration. An older release can't start with a configuration that requires a newer
   * format, so that format needs no negotiation. As a result, the first local CRDT update doesn't have to
   * wait for other regions.
   */
  #adoptFoundingFormat(): void {
    const format = this.#deps.foundingFormat(!this.#needsWitnesses || this.#deps.peers.hasJoined);
    if (format > this.#deps.identity.format) this.#raise(format);
    if (format > this.writable) this.#noteWritten(format);
  }

  /** Upgrades the storage format if the other members are ready for it. */
  consider(): void {
    const { identity, layout } = this.#deps;
    // Every new connection leads here, so visiting all members each time would take quadratic time in a large cluster.
    const wanted = this.#optional.map(({ format, isWanted }) => (isWanted ? format : firstFormat));
    if (this.writable >= Math.max(identity.format, this.#options.forcedFormat ?? firstFormat, ...wanted))
      return;
    const reads = this.#target();
    // Once any member is allowed to write a format, this node is allowed to write it too. A new store therefore doesn't have to
    // wait to hear from all members, some of which may be unreachable.
    const written = Math.max(...layout.others.map(({ id }) => writtenIn(this.#newsOf(id))));
    if (written > this.writable && written <= identity.format) this.#noteWritten(written);
    if (this.writable >= reads) return;
    const formats = layout.others.map(({ id }) => this.#formatsOf(id));
    const holds = formatToHold(this.#own, formats);
    if (holds > identity.format) this.#raise(holds);
    const writes = formatToWrite(this.#own, formats, this.writable);
    if (writes > this.writable) this.#noteWritten(writes);
  }

  get #own(): StorageFormats {
    return { reads: this.#target(), holds: this.#deps.identity.format };
  }

  /** The newest format that this node is willing to switch to now. */
  #target(): number {
    const { identity, layout } = this.#deps;
    const othersRead = layout.others.map(({ id }) => this.#readBy(id));
    return this.#options.forcedFormat ?? targetFormat(identity.format, this.#optional, othersRead);
  }

  get #optional(): Parameters<typeof targetFormat>[1] {
    const { closing, onDemand } = this.#deps;
    return [{ format: closedEpochsFormat, isWanted: closing.isFormatWanted }, ...onDemand];
  }

  /** If the given member's store already uses an optional format, requests that format for this node too. */
  #follow(node: string): void {
    const { closing, onDemand } = this.#deps;
    const format = Number(this.#newsOf(node)?.split(' ')[0] ?? firstFormat);
    if (format >= closedEpochsFormat) closing.wantFormat();
    for (const each of onDemand) if (format >= each.format) each.taken();
  }

  /** Describes each member that prevents the switch to a format. */
  #obstaclesTo(format: number): readonly string[] {
    return this.#deps.layout.others.flatMap(({ id }) => {
      const reads = this.#readBy(id);
      if (reads === undefined) return [`${id} is not up`];
      return reads >= format ? [] : [`${id} runs an older release`];
    });
  }

  #newsOf(node: string): string | undefined {
    return this.#deps.gossip.state.get(node, formatEntry);
  }

  /** The newest format that a member reads, or `undefined` if the member is down and may return with any release. */
  #readBy(node: string): number | undefined {
    const handshake = this.#deps.peers.processOf(node);
    return handshake === undefined ? this.#formatsWhileDown?.reads : newestFormatOf(handshake);
  }

  #formatsOf(node: string): StorageFormats | undefined {
    const handshake = this.#deps.peers.processOf(node);
    if (handshake === undefined) return this.#formatsWhileDown;
    // Read the store's format from gossip, which reports it only once it's on disk. A handshake may report an unsaved format.
    return { reads: newestFormatOf(handshake), holds: formatIn(this.#newsOf(node), handshake.generation) };
  }

  /** A member that is down adopts the format in its next handshake, before it receives any record. */
  get #formatsWhileDown(): StorageFormats | undefined {
    return this.#deps.identity.founding === 'native'
      ? { reads: nativeFormat, holds: nativeFormat }
      : undefined;
  }

  #raise(format: number): void {
    const { identity, log, peers } = this.#deps;
    identity.raiseFormat(format).catch(this.#onFailed);
    // A store that this process created has no earlier release to return to.
    if (identity.openedAtMark > 0)
      log.info(
        { format },
        `upgrading the store to storage format ${format}: it cannot be downgraded to a release that does not support this format`,
      );
    peers.recheck();
  }

  #noteWritten(format: number): void {
    this.#deps.identity.noteWrittenFormat(format).then(() => this.#notify(), this.#onFailed);
  }

  readonly #onFailed = (error: unknown): void =>
    this.#deps.log.error({ error }, 'failed to save the storage format');

  #notify(): void {
    // Peers assume the first format if there is no gossip entry, so that format needn't be announced.
    if (Math.max(this.#target(), this.#stored) <= firstFormat) return;
    this.#deps.gossip.state.set(
      formatEntry,
      encodeFormatEntry(this.#stored, this.#options.generation, this.writable),
    );
  }
}
