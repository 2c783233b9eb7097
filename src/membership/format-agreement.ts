/**
 * This node's part in the agreement on storage formats (core/membership/storage-format.ts): what it announces, learns and stores.
 */

import {
  firstFormat,
  formatIn,
  formatNews,
  formatToHold,
  formatToWrite,
  type StorageFormats,
  writtenIn,
} from '../core/membership/storage-format.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { formatOf, newestFormatOf } from '../peer-link/compatibility.ts';

/** The entry of gossip. */
export const formatEntry = 'storage-format';

export interface FormatAgreementDependencies {
  /** Where the formats are stored. */
  readonly identity: {
    readonly format: number;
    readonly writtenFormat: number;
    raiseFormat(format: number): Promise<void>;
    noteWrittenFormat(format: number): Promise<void>;
    onFormatStored(listener: (format: number) => void): void;
  };
  /** The newest format that this release can read and switch to. */
  readonly reads: number;
  /** The generation of this process, as in its greeting. */
  readonly generation: number;
  /** All other members, now. */
  readonly others: () => readonly string[];
  /** The greeting of a member's present process. `undefined`: the member is not up. */
  readonly handshakeOf: (node: string) => Hello | undefined;
  readonly gossip: {
    get(node: string, key: string): string | undefined;
    set(key: string, value: string): void;
  };
  /** The format of the store was raised. From now on greetings mention it. */
  readonly onRaised: (format: number) => void;
  /** A format could not be stored: the disk has failed. */
  readonly onFailed: (error: unknown) => void;
}

export class FormatAgreement {
  readonly #deps: FormatAgreementDependencies;
  /** Of this node's store, on the disk. */
  #stored: number;

  constructor(dependencies: FormatAgreementDependencies) {
    this.#deps = dependencies;
    this.#stored = dependencies.identity.format;
    // Other nodes may learn of a format only when it is on the disk. They rely on earlier releases refusing this directory.
    dependencies.identity.onFormatStored((format) => {
      this.#stored = format;
      this.#tell();
    });
    this.#tell();
  }

  /** The newest format that may be written, because every member can read it and will remain able to. */
  get writable(): number {
    return Math.max(firstFormat, this.#deps.identity.writtenFormat);
  }

  /** The format of a node's store, according to its latest news. */
  toldBy(node: string): number {
    const news = this.#deps.gossip.get(node, formatEntry);
    return Number(news?.split(' ')[0] ?? firstFormat);
  }

  /** A peer has greeted, and may talk to this node. What it sends may already be in its store's format. */
  greeted(peer: Hello): void {
    const format = formatOf(peer);
    if (format > this.#deps.identity.format) this.#raise(format);
  }

  /** Raises the format if what is known about the other members now allows that. */
  consider(): void {
    const { identity, reads, others, gossip } = this.#deps;
    // A store that began empty does not need to hear from everybody again, because a member may be unreachable.
    const written = Math.max(...others().map((node) => writtenIn(gossip.get(node, formatEntry))));
    if (written > this.writable && written <= identity.format) this.#noteWritten(written);
    if (this.writable >= reads) return;
    const formats = others().map((node) => this.#formatsOf(node));
    const holds = formatToHold(this.#own, formats);
    if (holds > identity.format) this.#raise(holds);
    const writes = formatToWrite(this.#own, formats, this.writable);
    if (writes > this.writable) this.#noteWritten(writes);
  }

  get #own(): StorageFormats {
    return { reads: this.#deps.reads, holds: this.#deps.identity.format };
  }

  /** `undefined`: the member is not up. */
  #formatsOf(node: string): StorageFormats | undefined {
    const { handshakeOf, gossip } = this.#deps;
    const handshake = handshakeOf(node);
    if (handshake === undefined) return undefined;
    // A greeting may mention a format that has yet to be stored. Gossip does not.
    const holds = formatIn(gossip.get(node, formatEntry), handshake.generation);
    return { reads: newestFormatOf(handshake), holds };
  }

  #raise(format: number): void {
    const { identity, onRaised, onFailed } = this.#deps;
    identity.raiseFormat(format).catch(onFailed);
    onRaised(format);
  }

  #noteWritten(format: number): void {
    const { identity, onFailed } = this.#deps;
    identity.noteWrittenFormat(format).then(() => this.#tell(), onFailed);
  }

  #tell(): void {
    const { reads, generation, gossip } = this.#deps;
    // A release that does not mention formats reads the first one only.
    if (Math.max(reads, this.#stored) > firstFormat)
      gossip.set(formatEntry, formatNews(this.#stored, generation, this.writable));
  }
}
