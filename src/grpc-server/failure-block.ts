/** Encodes failures as trailers-only responses, in the same form as grpc-js. */

import type { OutgoingHttpHeaders } from 'node:http2';
import type { StatusObject } from '@grpc/grpc-js';
import { encodeFields, type Field } from '../http2/hpack-encoder.ts';

export const responseFields: readonly Field[] = [
  [':status', '200'],
  ['content-type', 'application/grpc+proto'],
  ['grpc-accept-encoding', 'identity,deflate,gzip'],
  ['grpc-encoding', 'identity'],
];
export const responseHeaders: OutgoingHttpHeaders = { ...Object.fromEntries(responseFields), ':status': 200 };

/** Caches encoded failures, because an overloaded node rejects thousands of calls with the same status. */
const blocks = new WeakMap<StatusObject, Buffer>();

export function failureBlock(status: StatusObject): Buffer {
  let block = blocks.get(status);
  if (block === undefined) {
    block = encodeFields([
      ...responseFields,
      ['grpc-status', String(status.code)],
      ['grpc-message', encodeURI(status.details)],
      ...fieldsOf(status),
    ]);
    blocks.set(status, block);
  }
  return block;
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

function fieldsOf({ metadata }: StatusObject): Field[] {
  const fields: Field[] = [];
  const headers = metadata.toHttp2Headers();
  for (const name in headers) {
    const values = headers[name];
    for (const value of Array.isArray(values) ? values : [values]) fields.push([name, String(value)]);
  }
  return fields;
}
