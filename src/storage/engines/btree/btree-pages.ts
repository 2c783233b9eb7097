/** Parses the pages of an LMDB file. Format: mdb.c of LMDB 0.9.90 (data version 2), as shipped in lmdb-js. */

export const headerLength = 24;
const metaMagic = 0xbeefc0de;
const dataVersion = 2;
export const pageFlags = { branch: 1, leaf: 2, overflow: 4, meta: 8 } as const;
const nodeHeaderLength = 8;
const bigData = 1;
const bigDataLength = 24;
export const noRoot = -1;
export const depthMax = 32;
/** The size of the memory map. It uses only address space, and the file grows as needed. A fixed size avoids remapping during reads. */
export const mapBytes: number = 2 ** 40;
export const metaLength = 192;
export const pageLengths: readonly number[] = [4096, 8192, 16384, 32768, 65536];

export interface Tree {
  readonly depth: number;
  readonly branchPages: number;
  readonly leafPages: number;
  readonly overflowPages: number;
  readonly entries: number;
  readonly root: number;
}

export interface Meta {
  readonly pageLength: number;
  readonly free: Tree;
  readonly main: Tree;
  readonly lastPage: number;
  readonly transaction: number;
}

export interface Node {
  readonly key: Buffer;
  /** In a branch, the page number of the subtree. */
  readonly child: number;
  /** In a leaf, the part of the value that is stored inline. */
  readonly value: Buffer;
  readonly valueLength: number;
  readonly overflow: { readonly first: number; readonly count: number } | undefined;
}

/** The functions of this file throw this error for a malformed page. */
export class PageError extends Error {
  override readonly name = 'PageError';
}

export function metaOf(page: Buffer, index: number): Meta {
  const field = (at: number): number => integerAt(page, headerLength + at);
  const pageLength = page.readUInt32LE(headerLength + 24);
  const sound =
    integerAt(page, 0) === index &&
    page.readUInt16LE(18) === pageFlags.meta &&
    page.readUInt32LE(headerLength) === metaMagic &&
    page.readUInt32LE(headerLength + 4) === dataVersion &&
    page.readUInt16LE(headerLength + 28) === 8 && // MDB_INTEGERKEY, the free list's flag
    page.readUInt16LE(headerLength + 76) === 0 &&
    pageLengths.includes(pageLength);
  if (!sound) throw new PageError(`meta page ${index} is unreadable`);
  return {
    pageLength,
    free: treeAt(page, headerLength + 24),
    main: treeAt(page, headerLength + 72),
    lastPage: field(120),
    transaction: field(128),
  };
}

function treeAt(page: Buffer, at: number): Tree {
  const root = page.readBigUInt64LE(at + 40) === 0xffff_ffff_ffff_ffffn ? noRoot : integerAt(page, at + 40);
  return {
    depth: page.readUInt16LE(at + 6),
    branchPages: integerAt(page, at + 8),
    leafPages: integerAt(page, at + 16),
    overflowPages: integerAt(page, at + 24),
    entries: integerAt(page, at + 32),
    root,
  };
}

export function nodesOf(meta: Meta, bytes: Buffer, number: number, isLeaf: boolean): Node[] {
  const { pageLength, transaction, lastPage } = meta;
  const pointersLength = bytes.readUInt16LE(20);
  const upper = bytes.readUInt16LE(22);
  const sound =
    integerAt(bytes, 0) === number &&
    transactionOf(bytes) <= transaction &&
    bytes.readUInt16LE(18) === (isLeaf ? pageFlags.leaf : pageFlags.branch) &&
    pointersLength % 2 === 0 &&
    pointersLength >= (isLeaf ? 2 : 4) &&
    pointersLength <= upper &&
    upper <= pageLength - headerLength;
  if (!sound) throw new PageError(`page ${number} is unreadable`);
  const nodes: Node[] = [];
  let filled = 0;
  for (let at = headerLength; at < headerLength + pointersLength; at += 2) {
    const start = bytes.readUInt16LE(at) + headerLength;
    if (start < upper + headerLength || start + nodeHeaderLength > pageLength || start % 2 !== 0) {
      throw new PageError(`page ${number} has an out-of-bounds entry`);
    }
    const last = nodeAt(bytes, start, isLeaf);
    if (last === undefined) throw new PageError(`page ${number} has an unreadable entry`);
    const length = nodeHeaderLength + last.key.length + last.value.length;
    filled += length + (length % 2);
    nodes.push(last);
    if (last.child > lastPage) throw new PageError(`page ${number} points past the last page`);
  }
  if (filled !== pageLength - headerLength - upper)
    throw new PageError(`the entries of page ${number} overlap`);
  return nodes;
}

/** Parses the entry at an offset of a page. Returns `undefined` if it is malformed. */
export function nodeAt(page: Buffer, start: number, isLeaf: boolean): Node | undefined {
  if (start + nodeHeaderLength > page.length) return undefined;
  const low = page.readUInt32LE(start);
  const flags = page.readUInt16LE(start + 4);
  const keyEnd = start + nodeHeaderLength + page.readUInt16LE(start + 6);
  const overflow = isLeaf && flags === bigData;
  const end = keyEnd + (isLeaf ? (overflow ? bigDataLength : low) : 0);
  if (end > page.length || (isLeaf && flags !== 0 && !overflow)) return undefined;
  return {
    key: page.subarray(start + nodeHeaderLength, keyEnd),
    child: isLeaf ? 0 : low + flags * 0x1_0000_0000,
    value: page.subarray(keyEnd, end),
    valueLength: low,
    overflow: overflow ? { first: integerAt(page, keyEnd), count: integerAt(page, keyEnd + 16) } : undefined,
  };
}

/** Returns the number of the transaction that wrote a page. */
export function transactionOf(page: Buffer): number {
  return integerAt(page, 8);
}

/** A number that is out of bounds stays out of bounds, although it loses precision. */
export function integerAt(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 0x1_0000_0000;
}
