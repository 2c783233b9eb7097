import { type Failure, grouped } from '../core/failure.ts';
import type { Permission } from '../core/permission.ts';
import type { Admission } from './admission.ts';
import { decodedSize, itemsMax, shapeOf } from './decoded-size.ts';
import { encodeMessage } from './encode-message.ts';
import type { MessageType } from './service.ts';

export interface Method {
  readonly name: string;
  /** For example, `kindred.v1.KeyValueService/Get`. */
  readonly fullName: string;
  readonly writes: boolean;
  /** True if the response stream stays open until the client ends it. */
  readonly watches: boolean;
  /** See `Service.selfLimited`. */
  readonly selfLimited?: boolean;
  /** See `Service.renewals`. */
  readonly isRenewal?: ((request: unknown) => boolean) | undefined;
  readonly alwaysOn: boolean;
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly permission: Permission<any>;
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly requestType: MessageType<any>;
  // biome-ignore lint/suspicious/noExplicitAny: likewise
  readonly responseType: MessageType<any>;
}

/** The request size limit for services that bypass admission control. Their requests contain nothing larger than a name. */
const alwaysOnBytesMax = 4096;

/** A request of up to this size can't take much memory, so it is decoded without being measured first. */
export const smallRequestBytes = 4096;

/**
 * Returns the number of bytes to count for a message, or a failure if it must not be decoded. This also makes room in the heap for a
 * huge message. See `shapeOf` for `name`.
 */
export function measureRequest(name: string, bytes: Uint8Array, admission: Admission): number | Failure {
  const shape = bytes.length > smallRequestBytes ? shapeOf(name) : undefined;
  if (shape === undefined) return bytes.length;
  const { decodedBytesMax } = admission;
  const { bytes: decodedBytes, excess } = decodedSize(shape, bytes, decodedBytesMax);
  if (excess === undefined) {
    admission.prepareToDecode(decodedBytes);
    return bytes.length + decodedBytes;
  }
  return {
    kind: 'invalid',
    reason: 'too-large',
    field: excess,
    problem: `has too many items to decode; a list may have ${grouped(itemsMax)} items at most, and this node's memory budget allows ${grouped(decodedBytesMax)} bytes for a decoded request. Send fewer items in each request`,
  };
}

export function decodeRequest<Q>(method: Method, bytes: Uint8Array): Q | Failure {
  if (method.alwaysOn && bytes.length > alwaysOnBytesMax) {
    return {
      kind: 'invalid',
      reason: 'too-large',
      field: 'message',
      problem: `${grouped(bytes.length)} bytes exceed this service's limit of ${grouped(alwaysOnBytesMax)} bytes`,
    };
  }
  try {
    return method.requestType.decode(bytes);
  } catch {
    return {
      kind: 'invalid',
      reason: 'invalid-request',
      field: 'message',
      problem:
        "cannot be parsed as this method's request type. Check that the client and the server use compatible proto files, and that no revision, time or other 64-bit number exceeds 2^53 - 1",
    };
  }
}

/** Returns true if the encoded request renews a lease. */
export function renewsLease(method: Method, bytes: Uint8Array): boolean {
  if (method.isRenewal === undefined || bytes.length > smallRequestBytes) return false;
  const request = decodeRequest(method, bytes);
  return !isFailure(request) && method.isRenewal(request);
}

let lastResponse: unknown;
let lastEncoded: Buffer | undefined;

/**
 * Encodes a response. The last result is cached, because readers of a hot key often share a response. Callers must therefore not
 * modify the response or the returned bytes afterward.
 */
export function encodeResponse(method: Method, response: unknown): Buffer {
  if (response === lastResponse && lastEncoded !== undefined) return lastEncoded;
  const bytes = encodeMessage(method.responseType, response);
  lastEncoded = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  lastResponse = response;
  return lastEncoded;
}

/** Distinguishes a failure from a decoded message. No request message has a `kind` field. */
export function isFailure(value: unknown): value is Failure {
  return typeof value === 'object' && value !== null && 'kind' in value;
}
