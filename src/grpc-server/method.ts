/** One method of a service and its messages, as far as the handlers need to know them. */

import type { Permission } from '../core/access/permission.ts';
import { type Failure, grouped } from '../core/coordinator/failure.ts';
import { encodeMessage } from './encode-message.ts';
import type { MessageType } from './service.ts';

export interface Method {
  readonly name: string;
  readonly writes: boolean;
  /** A stream of answers that goes on until the client has enough. */
  readonly watches: boolean;
  readonly alwaysOn: boolean;
  /** What the method demands of its callers. */
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly permission: Permission<any>;
  // biome-ignore lint/suspicious/noExplicitAny: checked by `service`
  readonly requestType: MessageType<any>;
  // biome-ignore lint/suspicious/noExplicitAny: likewise
  readonly responseType: MessageType<any>;
}

/** The longest request of a service that must always answer. Such requests are not counted, and contain a name at most. */
const alwaysOnBytesMax = 4096;

/** Decodes a request, or tells why that fails. */
export function decodeRequest<Q>(method: Method, bytes: Uint8Array): Q | Failure {
  if (method.alwaysOn && bytes.length > alwaysOnBytesMax) {
    return {
      kind: 'invalid',
      reason: 'too-large',
      field: 'message',
      problem: `${grouped(bytes.length)} bytes; the limit of this service is ${grouped(alwaysOnBytesMax)} bytes`,
    };
  }
  try {
    return method.requestType.decode(bytes);
  } catch {
    return {
      kind: 'invalid',
      reason: 'invalid-request',
      field: 'message',
      problem: 'does not parse as the request of this method: compare the proto files of client and server',
    };
  }
}

let lastResponse: unknown;
let lastEncoded: Buffer | undefined;

/**
 * Remembers the last answer, because many readers of a hot key get the same one. Nobody may change the answer or its bytes
 * afterwards.
 */
export function encodeResponse(method: Method, response: unknown): Buffer {
  if (response === lastResponse && lastEncoded !== undefined) return lastEncoded;
  const bytes = encodeMessage(method.responseType, response);
  lastEncoded = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  lastResponse = response;
  return lastEncoded;
}

/** Tells a failure from a decoded message. None of our messages has a field `kind`. */
export function isFailure(value: unknown): value is Failure {
  return typeof value === 'object' && value !== null && 'kind' in value;
}
