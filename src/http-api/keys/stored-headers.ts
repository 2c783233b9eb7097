/** Carries a value's content type and metadata in headers, which can't hold arbitrary text. */

import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { invalid } from '../../core/failure.ts';
import type { Value } from '../../gen/kindred/v1/types.ts';
import { decodedText, parsePairs } from './url-bytes.ts';

/** A media type that passes through a header unchanged. */
const mediaType = /^[\w!#$%&'*+.^`|~-]+\/[\w!#$%&'*+.^`|~-]+(?: *;(?:[ -~]*[!-~])?)?$/;

/** `asked` is the `content-type` parameter, and `sent` is the header. Both are byte strings. */
export function contentTypeOf(asked: string | undefined, sent: string | undefined): string {
  if (asked !== undefined) return decodedText(asked, 'content-type');
  // curl sends this type with every `-d`, so it says nothing about the value.
  return sent === undefined || sent === 'application/x-www-form-urlencoded'
    ? ''
    : decodedText(sent, 'Content-Type');
}

export function metadataOf(header: string | undefined, request: IncomingMessage): Value['metadata'] {
  const field = 'Kindred-Metadata';
  // node:http joins repeated headers with a comma, so the later pairs would become part of a value.
  if (header?.includes(',') && request.headersDistinct['kindred-metadata']?.length !== 1)
    throw invalid(field, 'is repeated; send all pairs in one header, such as owner=ann&team=red');
  const pairs = [...parsePairs(header ?? '', field)];
  return Object.fromEntries(
    pairs.map(([name, text]) => [decodedText(name, field), decodedText(text, field)]),
  );
}

export function addValueHeaders(headers: OutgoingHttpHeaders, { contentType, metadata }: Value): void {
  const isValid = mediaType.test(contentType);
  headers['Content-Type'] = isValid ? contentType : 'application/octet-stream';
  if (!isValid && contentType !== '') headers['Kindred-Content-Type'] = encodeURIComponent(contentType);
  if (Object.keys(metadata).length > 0)
    headers['Kindred-Metadata'] = new URLSearchParams(metadata).toString();
}
