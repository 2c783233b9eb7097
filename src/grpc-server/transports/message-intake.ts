/**
 * Splits a request stream into messages for grpc-js, within the limits of `RequestMemory`. On its own, grpc-js would buffer and decompress
 * any number of messages at once. The intake delivers one message at a time, and returns flow control credit only while it needs more
 * bytes. Its errors match those of grpc-js.
 */

import { gunzip, gunzipSync, inflate, inflateSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import type { Env } from '../../env/env.ts';
import { initialWindow } from '../../http2/frame.ts';
import { prefixBytes } from '../../http2/grpc-framing.ts';
import { missingEncoding, secondMessage, tooLargeMessage } from '../grpc-protocol.ts';
import { evictionProblem, type RequestMemory } from '../request-memory.ts';
import { needsReservation, Upload, type UploadingCall } from '../upload.ts';

export interface IntakeDependencies {
  readonly env: Pick<Env, 'timers' | 'checkYoungGeneration'>;
  readonly memory: RequestMemory;
  readonly messageBytesMax: number;
}

export interface IntakeCall {
  readonly connection: object;
  /** False if the call takes exactly one message, which is then held until the client has finished sending. */
  readonly isStream: boolean;
  /** The value of the `grpc-encoding` header. */
  readonly encoding: string;
  readonly headerBytes: number;
  isCancelled(): boolean;
  /** The bytes that the transport has received and holds back while the intake withholds credit. */
  unreadBytes(): number;
  credit(bytes: number): void;
  message(bytes: Buffer): void;
  halfClosed(): void;
  reject(code: status, details: string, isOverloaded?: boolean): void;
}

const decompressors = new Map([
  ['gzip', { now: gunzipSync, later: gunzip }],
  ['deflate', { now: inflateSync, later: inflate }],
]);
/** The memory of a grpc-js call, without its headers. */
const callBytes = 12 * 1024;
/** The frame that completes a message can contain the start of the next one. */
const frameBytesMax = 16 * 1024;
const noBytes: Buffer = Buffer.alloc(0);

export class MessageIntake implements UploadingCall {
  readonly #dependencies: IntakeDependencies;
  readonly #call: IntakeCall;
  readonly #upload: Upload;
  /** The bytes from `#start` to `#end` haven't been delivered yet. */
  #buffer = noBytes;
  #start = 0;
  #end = 0;
  #uncredited = 0;
  #isWanted = false;
  #isPaused = false;
  #isAdvancing = false;
  #isDecompressing = false;
  /** True if the current message is known to be too large to decompress without a reservation. */
  #expands = false;
  /** The current message after decompression. */
  #expanded: Buffer | undefined;
  #hasEnded = false;
  #isClosed = false;

  constructor(dependencies: IntakeDependencies, call: IntakeCall) {
    this.#dependencies = dependencies;
    this.#call = call;
    // An idle request stream must not be evicted. `CallRules` limits the number of such streams instead.
    this.#upload = new Upload(dependencies.memory, this, call.isStream ? 0 : callBytes + call.headerBytes);
  }

  get connection(): object {
    return this.#call.connection;
  }

  /** Returns false if the intake withholds credit, so the client must wait. */
  body(bytes: Buffer): boolean {
    this.#uncredited += bytes.length;
    if (!this.#isClosed) this.#append(bytes);
    this.#advance();
    return this.#uncredited === 0;
  }

  halfClosed(): void {
    this.#hasEnded = true;
    this.#advance();
  }

  /** Asks for one more message. */
  read(): void {
    this.#isWanted = true;
    this.#advance();
  }

  setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    // The handler may be in the middle of its own work, and unable to take a message yet.
    if (!isPaused) queueMicrotask(() => this.#advance());
  }

  granted(): void {
    this.#advance();
  }

  evict(): void {
    this.#reject(status.RESOURCE_EXHAUSTED, evictionProblem, true);
  }

  /** Discards the rest of the request. */
  close(): void {
    this.#isClosed = true;
    this.#expanded = undefined;
    this.#move(0);
    this.#upload.release();
    this.#credit();
  }

  #append(bytes: Buffer): void {
    this.#upload.received(bytes.length);
    const pending = this.#end - this.#start;
    if (pending === 0) {
      this.#buffer = bytes;
      this.#start = 0;
      this.#end = bytes.length;
      return;
    }
    if (this.#end + bytes.length > this.#buffer.length) {
      const wholeBytes = this.#upload.isGranted ? this.#wholeBytes() + frameBytesMax : 0;
      const needed = pending + bytes.length;
      const doubled = needed <= initialWindow ? Math.min(initialWindow, 2 * needed) : 2 * needed;
      this.#move(wholeBytes >= needed ? wholeBytes : doubled);
    }
    this.#end += bytes.copy(this.#buffer, this.#end);
  }

  /** Moves the pending bytes to a new buffer, or drops them if `capacity` is 0. */
  #move(capacity: number): void {
    const buffer = capacity === 0 ? noBytes : Buffer.allocUnsafeSlow(capacity);
    this.#end = capacity === 0 ? 0 : this.#buffer.copy(buffer, 0, this.#start, this.#end);
    this.#start = 0;
    this.#buffer = buffer;
  }

  #wholeBytes(): number {
    const hasPrefix = this.#end - this.#start >= prefixBytes;
    return prefixBytes + (hasPrefix ? this.#buffer.readUInt32BE(this.#start + 1) : 0);
  }

  #advance(): void {
    if (this.#isAdvancing) return;
    if (this.#isClosed || this.#call.isCancelled()) {
      this.close();
      return;
    }
    this.#isAdvancing = true;
    while (this.#isWanted && !this.#isPaused && !this.#isDecompressing && !this.#isClosed && this.#step());
    this.#isAdvancing = false;
    if (this.#isClosed) return;
    const pending = this.#end - this.#start;
    // A few pending bytes must not keep a socket's whole chunk or an earlier message in memory.
    if (!this.#upload.isGranted && this.#buffer.buffer.byteLength > 4 * pending) this.#move(pending);
    this.count();
  }

  /** Counts the buffered bytes. Call this when `unreadBytes` has grown. */
  count(): void {
    if (this.#isClosed) return;
    const bytes = this.#buffer.buffer.byteLength + (this.#expanded?.length ?? 0);
    this.#upload.holds(bytes, this.#call.unreadBytes());
  }

  /** Returns true if it has delivered a message. */
  #step(): boolean {
    const { memory, messageBytesMax } = this.#dependencies;
    const { isStream, encoding } = this.#call;
    const pending = this.#end - this.#start;
    const wholeBytes = this.#wholeBytes();
    if (wholeBytes - prefixBytes > messageBytesMax)
      return this.#reject(
        status.RESOURCE_EXHAUSTED,
        tooLargeMessage(wholeBytes - prefixBytes, messageBytesMax),
      );
    if (!isStream && pending > wholeBytes) return this.#reject(status.UNIMPLEMENTED, secondMessage);
    if (this.#hasEnded && pending < wholeBytes) {
      if (isStream && pending > 0) return this.#reject(status.INTERNAL, 'The stream ended within a message');
      this.close();
      this.#call.halfClosed();
      return false;
    }
    const flag = pending > 0 ? (this.#buffer[this.#start] as number) : 0;
    const isCompressed = flag !== 0;
    if (isCompressed && encoding === 'identity') return this.#reject(status.INTERNAL, missingEncoding);
    if (flag > 1) return this.#reject(status.INTERNAL, `Received a message with the unknown flags ${flag}`);
    const isLarge = this.#expands || needsReservation(pending, wholeBytes);
    // Decoding adds to the backlog, so even a message that has its reservation gets back in line.
    const yields = isStream && pending >= wholeBytes && memory.isBacklogged;
    if (yields && this.#upload.isGranted) this.#upload.unreserve();
    const reservedBytes = wholeBytes + (isCompressed ? messageBytesMax : 0);
    if ((isLarge || yields) && !this.#upload.reserve(reservedBytes)) return false;
    if (pending < wholeBytes || !(isStream || this.#hasEnded)) {
      this.#credit();
      return false;
    }
    const message = this.#buffer.subarray(this.#start + prefixBytes, this.#start + wholeBytes);
    if (isCompressed && this.#expanded === undefined) return this.#decompress(message, isLarge);
    this.#deliver(this.#expanded ?? message);
    return true;
  }

  /** Tries a small message at once. If it expands beyond a window, it needs a reservation and is decompressed in the thread pool. */
  #decompress(message: Buffer, isReserved: boolean): boolean {
    const { env, messageBytesMax } = this.#dependencies;
    const { encoding } = this.#call;
    const decompressor = decompressors.get(encoding);
    if (decompressor === undefined) {
      const details = `Received message compressed with unsupported encoding "${encoding}"`;
      return this.#reject(status.UNIMPLEMENTED, details);
    }
    const done = (error: unknown, expanded: Buffer): void => {
      if (this.#isClosed) return;
      const isTooLarge = (error as NodeJS.ErrnoException | null)?.code === 'ERR_BUFFER_TOO_LARGE';
      if (error === null) this.#expanded = expanded;
      else if (!isTooLarge) this.#reject(status.INTERNAL, 'Failed to decompress message');
      else if (!isReserved) this.#expands = true;
      else {
        const details = `Received message that decompresses to a size larger than ${messageBytesMax}`;
        this.#reject(status.RESOURCE_EXHAUSTED, details);
      }
      // A window holds hundreds of compressed messages, which must not all be decompressed in one tick.
      env.timers.endOfTick(() => {
        this.#isDecompressing = false;
        this.#advance();
      });
    };
    this.#isDecompressing = true;
    if (isReserved) {
      decompressor.later(message, { maxOutputLength: messageBytesMax, chunkSize: initialWindow }, done);
      return false;
    }
    let outcome: [error: unknown, expanded: Buffer];
    try {
      outcome = [
        null,
        decompressor.now(message, { maxOutputLength: Math.min(initialWindow, messageBytesMax) }),
      ];
    } catch (error) {
      outcome = [error, noBytes];
    }
    done(...outcome);
    return false;
  }

  #deliver(message: Buffer): void {
    this.#start += this.#wholeBytes();
    this.#expands = false;
    this.#expanded = undefined;
    this.#isWanted = false;
    this.#upload.unreserve();
    // The handler may keep the message, which must not keep a much larger buffer in memory.
    this.#call.message(2 * message.length < message.buffer.byteLength ? Buffer.from(message) : message);
  }

  #credit(): void {
    const bytes = this.#uncredited;
    this.#uncredited = 0;
    this.#call.credit(bytes);
  }

  #reject(code: status, details: string, isOverloaded = false): false {
    if (!this.#isClosed && !this.#call.isCancelled()) this.#call.reject(code, details, isOverloaded);
    this.close();
    return false;
  }
}
