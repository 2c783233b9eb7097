/** Reassembles header blocks from HEADERS and CONTINUATION frames (RFC 9113, 4.3, 6.2 and 6.10). */

import {
  ConnectionError,
  errorCodes,
  flags,
  protocolError,
  sizeError,
  windowMax,
  withoutPadding,
} from './frame.ts';

/** Limits on one encoded block, which protect against CONTINUATION floods (CVE-2024-27316). */
const blockBytesMax = 64 * 1024;
const blockFramesMax = 64;

/** Receives a complete header block in `bytes[start, end)`. */
export type TakeBlock = (block: HeaderBlockHead, bytes: Buffer, start: number, end: number) => void;

export interface HeaderBlockHead {
  readonly streamId: number;
  readonly endStream: boolean;
  /** True if the priority makes the stream depend on itself, which is a protocol error. */
  readonly dependsOnItself: boolean;
}

/** A block that arrives in one frame is not copied. */
export class HeaderBlockReader {
  readonly #take: TakeBlock;
  #open: HeaderBlockHead | undefined;
  #parts: Buffer[] = [];
  #bytes = 0;

  constructor(take: TakeBlock) {
    this.#take = take;
  }

  /** The stream with an incomplete block. Only its CONTINUATION frames are allowed until the block ends. */
  get openStreamId(): number | undefined {
    return this.#open?.streamId;
  }

  headers(frameFlags: number, streamId: number, bytes: Buffer, start: number, end: number): void {
    const body = withoutPadding(frameFlags, streamId, bytes, start, end);
    let dependsOnItself = false;
    if ((frameFlags & flags.priority) !== 0) {
      if (body.end - body.start < 5) throw sizeError('HEADERS');
      dependsOnItself = (bytes.readUInt32BE(body.start) & windowMax) === streamId;
      body.start += 5;
    }
    const head = { streamId, endStream: (frameFlags & flags.endStream) !== 0, dependsOnItself };
    if ((frameFlags & flags.endHeaders) !== 0) this.#take(head, bytes, body.start, body.end);
    else {
      this.#open = head;
      this.#add(bytes.subarray(body.start, body.end));
    }
  }

  continuation(frameFlags: number, part: Buffer): void {
    const head = this.#open;
    if (head === undefined) throw protocolError('CONTINUATION without HEADERS');
    this.#add(part);
    if ((frameFlags & flags.endHeaders) === 0) return;
    const whole = Buffer.concat(this.#parts, this.#bytes);
    this.#open = undefined;
    this.#parts = [];
    this.#bytes = 0;
    this.#take(head, whole, 0, whole.length);
  }

  #add(part: Buffer): void {
    this.#parts.push(part);
    this.#bytes += part.length;
    if (this.#bytes > blockBytesMax || this.#parts.length > blockFramesMax) {
      throw new ConnectionError(errorCodes.enhanceYourCalm, 'header block is too long');
    }
  }
}
