/** An HPACK header field (RFC 7541, 4.1) and its validation for requests (RFC 9113, 8.2). */

/**
 * The category of a header field. It's computed once per field, because every call reuses the same indexed fields. A `malformed`
 * field is invalid in any request.
 */
export type FieldKind = 'pseudo' | 'regular' | 'malformed';

export class HeaderField {
  readonly name: string;
  readonly value: string;
  readonly kind: FieldKind;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    this.kind = kindOf(name, value);
  }

  /** The size that counts toward table and header list limits. */
  get size(): number {
    return this.name.length + this.value.length + 32;
  }
}

const colon = 0x3a;
const space = 0x20;

/** Hop-by-hop HTTP/1.1 headers, which HTTP/2 forbids (8.2.2). */
const connectionSpecific: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);
const requestPseudo: ReadonlySet<string> = new Set([':method', ':scheme', ':path', ':authority']);

function kindOf(name: string, value: string): FieldKind {
  if (!isValue(value)) return 'malformed';
  if (name.charCodeAt(0) === colon) return requestPseudo.has(name) ? 'pseudo' : 'malformed';
  if (!isName(name) || connectionSpecific.has(name)) return 'malformed';
  if (name === 'te' && value !== 'trailers') return 'malformed';
  return 'regular';
}

/** 8.2.1: a name is visible ASCII without uppercase letters or colons. */
function isName(name: string): boolean {
  for (let i = 0; i < name.length; i++) {
    const code = name.charCodeAt(i);
    if (code <= space || code >= 0x7f || code === colon || (code >= 0x41 && code <= 0x5a)) return false;
  }
  return name.length > 0;
}

/**
 * 8.2.1: a value has no NUL, CR or LF. The RFC also forbids leading and trailing whitespace, but gRPC libraries send user metadata
 * unchanged, and the Go and Java gRPC servers accept it.
 */
function isValue(value: string): boolean {
  for (let i = 0; i < value.length; i++) {
    const code = value.charCodeAt(i);
    if (code <= 0x0d && (code === 0 || code === 0x0a || code === 0x0d)) return false;
  }
  return true;
}
