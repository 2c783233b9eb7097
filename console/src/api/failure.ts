/** Converts the errors of API calls to a form that the pages can show. */

import { Code, ConnectError } from '@connectrpc/connect';
import { type ErrorDetail, ErrorDetailSchema, ErrorReason } from '../gen/kindred/v1/types_pb.ts';

export interface Failure {
  readonly code: Code;
  /** A complete sentence. */
  readonly message: string;
  /** Undefined if no node responded. A write that failed without a detail has an unknown outcome. */
  readonly detail: ErrorDetail | undefined;
}

export function failureOf(thrown: unknown): Failure {
  const error = ConnectError.from(thrown);
  const [detail] = error.findDetails(ErrorDetailSchema);
  // fetch rejects with a TypeError if the network fails.
  if (error.cause instanceof TypeError && /fetch|network|load failed/i.test(error.rawMessage)) {
    const message = 'The node that serves this console is not responding.';
    return { code: Code.Unavailable, message, detail };
  }
  // A node that is serving calls reports their failures with HTTP status 200.
  if (/^HTTP 50[234]$/.test(error.rawMessage)) {
    const message = `The node that serves this console is not responding (${error.rawMessage}).`;
    return { code: Code.Unavailable, message, detail };
  }
  // The node's own advice is for programs.
  if (detail?.reason === ErrorReason.BUCKET_UNKNOWN) {
    const message =
      "This bucket doesn't exist. It may have been deleted. The Cluster page lists all buckets.";
    return { code: error.code, message, detail };
  }
  return { code: error.code, message: sentence(error.rawMessage), detail };
}

/** Adds a period, and capitalizes the first word unless it is a name such as `n1` or `ttl_ms`. */
export function sentence(text: string): string {
  const capitalized = text.replace(/^[a-z](?=[a-z]*[ ,])/, (letter) => letter.toUpperCase());
  return /[.!?]$/.test(capitalized) ? capitalized : `${capitalized}.`;
}
