/**
 * Parses and validates request headers (RFC 9113, 8.2 and 8.3). Results are cached, because clients mostly repeat the same headers.
 */

import { RenewedMap } from '../core/renewed-map.ts';
import type { HeaderField } from './header-field.ts';
import { type HpackDecoder, isTooLarge } from './hpack-decoder.ts';

export interface RequestHead {
  readonly fields: readonly HeaderField[];
  readonly method: string;
  /** Empty for CONNECT. */
  readonly path: string;
  readonly contentLength: number | undefined;
  /** Set if the fields exceed the decoder's limits. The server must reject such a request before it does anything else. */
  readonly isTooLarge?: true;
  /** A slot in which the server caches how to serve requests with these headers. */
  plan?: unknown;
  /** A slot in which the server caches the credentials in these headers. */
  credentials?: unknown;
  /** A slot in which the server caches whether requests with these headers are meant for it. */
  isForThisNode?: boolean;
}

/** Longer blocks are not cached. */
const blockBytesMax = 512;
const blocksMax = 64;

export class HeadReader {
  readonly #decoder: HpackDecoder;
  /**
   * Parsed headers, keyed by their encoded block as Latin-1. The cache is cleared when the dynamic table changes, because the same
   * block may then decode differently.
   */
  readonly #known = new RenewedMap<string, RequestHead>();
  #generation = 0;

  constructor(decoder: HpackDecoder) {
    this.#decoder = decoder;
  }

  read(bytes: Buffer, start: number, end: number): RequestHead | 'malformed' {
    const decoder = this.#decoder;
    if (this.#generation !== decoder.generation) {
      this.#generation = decoder.generation;
      if (this.#known.size > 0) this.#known.clear();
    }
    const isShort = end - start <= blockBytesMax;
    const key = isShort ? bytes.toString('latin1', start, end) : '';
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const fields = decoder.decodeAll(bytes, start, end);
    const head = headOf(fields);
    if (head === undefined) return 'malformed';
    if (isTooLarge(fields)) return { ...head, isTooLarge: true };
    // Don't cache a block that changed the table, because it would decode differently the next time.
    if (isShort && this.#generation === decoder.generation) {
      if (this.#known.size >= blocksMax) this.#known.clear();
      this.#known.set(key, head);
    }
    return head;
  }
}

/** 8.1: trailers have no pseudo-headers. */
export function areTrailers(fields: readonly HeaderField[]): boolean {
  return fields.every(({ kind }) => kind === 'regular');
}

function headOf(fields: readonly HeaderField[]): RequestHead | undefined {
  let method: string | undefined;
  let scheme: string | undefined;
  let path: string | undefined;
  let authority: string | undefined;
  let contentLength: number | undefined;
  let isRegular = false;
  for (const { kind, name, value } of fields) {
    if (kind === 'regular') {
      isRegular = true;
      if (name !== 'content-length') continue;
      const length = /^\d{1,15}$/.test(value) ? Number(value) : undefined;
      if (length === undefined || (contentLength !== undefined && contentLength !== length)) return undefined;
      contentLength = length;
      continue;
    }
    // 8.3: pseudo-headers must come first and must not repeat.
    if (kind === 'malformed' || isRegular) return undefined;
    if (name === ':method') {
      if (method !== undefined) return undefined;
      method = value;
    } else if (name === ':path') {
      if (path !== undefined) return undefined;
      path = value;
    } else if (name === ':scheme') {
      if (scheme !== undefined) return undefined;
      scheme = value;
    } else {
      if (authority !== undefined) return undefined;
      authority = value;
    }
  }
  if (method === undefined || method === '') return undefined;
  if (method === 'CONNECT') {
    // 8.5: a CONNECT request has an authority, but no scheme or path.
    if (scheme !== undefined || path !== undefined || authority === undefined) return undefined;
    return { fields, method, path: '', contentLength };
  }
  if (scheme === undefined || path === undefined) return undefined;
  if (!path.startsWith('/') && !(method === 'OPTIONS' && path === '*')) return undefined;
  return { fields, method, path, contentLength };
}
