/** Encodes the headers and trailers of responses, in the same form as grpc-js. */

import type { OutgoingHttpHeaders } from 'node:http2';
import type { StatusObject } from '@grpc/grpc-js';
import { encodeFields, type Field, RepeatedFields } from '../http2/hpack-encoder.ts';

const responseFields: readonly Field[] = [
  [':status', '200'],
  ['content-type', 'application/grpc+proto'],
  ['grpc-accept-encoding', 'identity,deflate,gzip'],
  ['grpc-encoding', 'identity'],
];
export const responseHeaders: OutgoingHttpHeaders = { ...Object.fromEntries(responseFields), ':status': 200 };

export const responseHeading: RepeatedFields = new RepeatedFields(responseFields);
export const okTrailers: RepeatedFields = new RepeatedFields([
  ['grpc-status', '0'],
  ['grpc-message', 'OK'],
]);

/** Caches encoded failures, because an overloaded node rejects thousands of calls with the same status. */
const blocks = new WeakMap<StatusObject, Buffer>();

export function failureBlock(status: StatusObject): Buffer {
  let block = blocks.get(status);
  if (block === undefined) {
    block = encodeFields([...responseFields, ...fieldsOf(status)]);
    blocks.set(status, block);
  }
  return block;
}

/** Encodes a failure that follows the response's headers. */
export function failureTrailers(status: StatusObject): Buffer {
  return encodeFields(fieldsOf(status));
}

/** Returns the same fields as `failureBlock`, in the form that node:http2 takes. */
export function failureHeaders({ code, details, metadata }: StatusObject): OutgoingHttpHeaders {
  return {
    ...responseHeaders,
    'grpc-status': code,
    'grpc-message': encodeURI(details),
    ...metadata.toHttp2Headers(),
  };
}

function fieldsOf({ code, details, metadata }: StatusObject): Field[] {
  const fields: Field[] = [
    ['grpc-status', String(code)],
    ['grpc-message', encodeURI(details)],
  ];
  const headers = metadata.toHttp2Headers();
  for (const name in headers) {
    const values = headers[name];
    for (const value of Array.isArray(values) ? values : [values]) fields.push([name, String(value)]);
  }
  return fields;
}
