/**
 * Verifies an LMDB file before LMDB maps it. LMDB has no checksums and trusts every page number, offset and
 * length, so one flipped bit can crash the process, misdirect a search or allocate a page twice. This check
 * verifies that the meta pages agree and that the pages of both trees are well-formed. It also verifies the
 * key order and the counters. No page may be used twice, or be both free and in use. The value checksums
 * catch any bit flips that preserve the key order. Format: mdb.c of LMDB 0.9.90 (data version 2), as shipped
 * in lmdb-js.
 */

import { readSync } from 'node:fs';
import { type FileHandle, open, truncate } from 'node:fs/promises';
import { compareBytes } from '../../../core/bytes.ts';
import { pathExists } from '../../data-directory/directories.ts';
import { corruptError } from '../engine-failure.ts';

const headerLength = 24;
const metaMagic = 0xbeefc0de;
const dataVersion = 2;
const pageFlags = { branch: 1, leaf: 2, overflow: 4, meta: 8 } as const;
const nodeHeaderLength = 8;
const bigData = 1;
const bigDataLength = 24;
const noRoot = -1;
const depthMax = 32;
/** The size of a new file, which has only the two meta pages, at the largest page size. */
const newFileBytesMax = 2 * 65_536;
/** The number of bytes to read before yielding to the event loop, so that the node keeps responding to liveness probes. */
const bytesPerYield = 256 * 1024;

interface Tree {
  readonly depth: number;
  readonly branchPages: number;
  readonly leafPages: number;
  readonly overflowPages: number;
  readonly entries: number;
  readonly root: number;
}

interface Meta {
  readonly pageLength: number;
  readonly free: Tree;
  readonly main: Tree;
  readonly lastPage: number;
  readonly transaction: number;
}

/** Throws EngineError `damaged` if the file is corrupt. With `pages: false`, checks only the meta pages. */
export async function checkBtreeFile(path: string, options: { readonly pages: boolean }): Promise<void> {
  if (!pathExists(path)) return;
  const file = await open(path, 'r');
  try {
    const { size } = await file.stat();
    // A power failure during the first start can leave a file of zeros. Truncate such a file, so that LMDB
    // initializes it again.
    if (size <= newFileBytesMax && (await file.readFile()).every((byte) => byte === 0)) await truncate(path);
    else await new BtreeCheck(file, path).run(options.pages);
  } finally {
    await file.close();
  }
}

class BtreeCheck {
  readonly #file: FileHandle;
  readonly #path: string;
  #meta!: Meta;
  #used!: Uint8Array;
  #bytesSinceYield = 0;

  constructor(file: FileHandle, path: string) {
    this.#file = file;
    this.#path = path;
  }

  async run(pages: boolean): Promise<void> {
    this.#meta = await this.#newestMeta();
    if (!pages) return;
    this.#used = new Uint8Array(Math.ceil((this.#meta.lastPage + 1) / 8));
    this.#use(0);
    this.#use(1);
    await this.#walk('main', this.#meta.main, compareBytes, () => undefined);
    const lists: Buffer[] = [];
    await this.#walk('free-list', this.#meta.free, compareIntegers, (value) => lists.push(value));
    for (const list of lists) this.#useFreeList(list);
  }

  async #newestMeta(): Promise<Meta> {
    // Page 0 holds the page size, which is needed to locate page 1.
    const first = await this.#metaAt(0, 0);
    const second = await this.#metaAt(1, first.pageLength);
    const difference = Math.abs(first.transaction - second.transaction);
    // Transaction n writes meta page n mod 2, so the two transaction numbers are consecutive. In a new file, both are zero.
    const inTurn = difference === 1 && first.transaction % 2 === 0 && second.transaction % 2 === 1;
    const justMade = first.transaction === 0 && second.transaction === 0;
    if (first.pageLength !== second.pageLength || !(inTurn || justMade))
      throw this.#corrupt('the meta pages disagree');
    return first.transaction > second.transaction ? first : second;
  }

  async #metaAt(index: number, offset: number): Promise<Meta> {
    const page = await this.#read(offset, 192);
    const field = (at: number): number => this.#integer(page, headerLength + at);
    const pageLength = page.readUInt32LE(headerLength + 24);
    const sound =
      this.#integer(page, 0) === index &&
      page.readUInt16LE(18) === pageFlags.meta &&
      page.readUInt32LE(headerLength) === metaMagic &&
      page.readUInt32LE(headerLength + 4) === dataVersion &&
      page.readUInt16LE(headerLength + 28) === 8 && // MDB_INTEGERKEY, the free list's flag
      page.readUInt16LE(headerLength + 76) === 0 &&
      [4096, 8192, 16384, 32768, 65536].includes(pageLength);
    if (!sound) throw this.#corrupt(`meta page ${index} is unreadable`);
    return {
      pageLength,
      free: this.#tree(page, headerLength + 24),
      main: this.#tree(page, headerLength + 72),
      lastPage: field(120),
      transaction: field(128),
    };
  }

  #tree(page: Buffer, at: number): Tree {
    const root =
      page.readBigUInt64LE(at + 40) === 0xffff_ffff_ffff_ffffn ? noRoot : this.#integer(page, at + 40);
    return {
      depth: page.readUInt16LE(at + 6),
      branchPages: this.#integer(page, at + 8),
      leafPages: this.#integer(page, at + 16),
      overflowPages: this.#integer(page, at + 24),
      entries: this.#integer(page, at + 32),
      root,
    };
  }

  /** Visits every entry of a tree in order and verifies the tree's counters. */
  async #walk(
    name: string,
    tree: Tree,
    compare: (a: Uint8Array, b: Uint8Array) => number,
    visit: (value: Buffer) => void,
  ): Promise<void> {
    let branchPages = 0;
    let leafPages = 0;
    let overflowPages = 0;
    let entries = 0;
    let previous: Buffer | undefined;

    const page = async (
      number: number,
      depth: number,
      lower: Buffer | undefined,
      upper: Buffer | undefined,
    ): Promise<void> => {
      this.#use(number);
      const bytes = await this.#read(number * this.#meta.pageLength, this.#meta.pageLength);
      const isLeaf = depth === tree.depth;
      const { nodes } = this.#nodesOf(bytes, number, isLeaf);
      if (isLeaf) leafPages++;
      else branchPages++;
      for (const [index, node] of nodes.entries()) {
        const isLeast = !isLeaf && index === 0;
        // Searches ignore a branch's first key, because the first child holds everything below the second key.
        const key = isLeast ? lower : node.key;
        if (key !== undefined && !isLeast) {
          const before = index > 0 && !(index === 1 && !isLeaf) ? nodes[index - 1]?.key : undefined;
          if (before !== undefined && compare(before, key) >= 0)
            throw this.#corrupt(`keys out of order in page ${number}`);
          if (lower !== undefined && compare(key, lower) < 0)
            throw this.#corrupt(`a key in page ${number} is too small`);
          if (upper !== undefined && compare(key, upper) >= 0)
            throw this.#corrupt(`a key in page ${number} is too large`);
        }
        if (!isLeaf) {
          await page(node.child, depth + 1, key, nodes[index + 1]?.key ?? upper);
          continue;
        }
        if (previous !== undefined && compare(previous, node.key) >= 0) {
          throw this.#corrupt(`keys out of order in page ${number}`);
        }
        previous = node.key;
        entries++;
        if (node.overflow === undefined) {
          visit(node.value);
          continue;
        }
        const { first, count } = node.overflow;
        overflowPages += count;
        visit(await this.#overflow(first, count, node.valueLength, number));
      }
    };

    if ((tree.root === noRoot) !== (tree.depth === 0) || tree.depth > depthMax) {
      throw this.#corrupt(`the ${name} tree has no root`);
    }
    if (tree.root !== noRoot) await page(tree.root, 1, undefined, undefined);
    if (
      branchPages !== tree.branchPages ||
      leafPages !== tree.leafPages ||
      overflowPages !== tree.overflowPages ||
      entries !== tree.entries
    ) {
      throw this.#corrupt(`the page and entry counts of the ${name} tree do not match its contents`);
    }
  }

  #nodesOf(bytes: Buffer, number: number, isLeaf: boolean): { nodes: Node[] } {
    const { pageLength, transaction, lastPage } = this.#meta;
    const pointersLength = bytes.readUInt16LE(20);
    const upper = bytes.readUInt16LE(22);
    const sound =
      this.#integer(bytes, 0) === number &&
      this.#integer(bytes, 8) <= transaction &&
      bytes.readUInt16LE(18) === (isLeaf ? pageFlags.leaf : pageFlags.branch) &&
      pointersLength % 2 === 0 &&
      pointersLength >= (isLeaf ? 2 : 4) &&
      pointersLength <= upper &&
      upper <= pageLength - headerLength;
    if (!sound) throw this.#corrupt(`page ${number} is unreadable`);
    const nodes: Node[] = [];
    let filled = 0;
    for (let at = headerLength; at < headerLength + pointersLength; at += 2) {
      const start = bytes.readUInt16LE(at) + headerLength;
      if (start < upper + headerLength || start + nodeHeaderLength > pageLength || start % 2 !== 0) {
        throw this.#corrupt(`page ${number} has an out-of-bounds entry`);
      }
      const low = bytes.readUInt16LE(start) + bytes.readUInt16LE(start + 2) * 0x1_0000;
      const flags = bytes.readUInt16LE(start + 4);
      const keyEnd = start + nodeHeaderLength + bytes.readUInt16LE(start + 6);
      const overflow = isLeaf && flags === bigData;
      const storedLength = isLeaf ? (overflow ? bigDataLength : low) : 0;
      const end = keyEnd + storedLength;
      if (end > pageLength || (isLeaf && flags !== 0 && !overflow)) {
        throw this.#corrupt(`page ${number} has an unreadable entry`);
      }
      filled += end - start + ((end - start) % 2);
      nodes.push({
        key: bytes.subarray(start + nodeHeaderLength, keyEnd),
        child: isLeaf ? 0 : low + flags * 0x1_0000_0000,
        value: bytes.subarray(keyEnd, end),
        valueLength: low,
        overflow: overflow
          ? { first: this.#integer(bytes, keyEnd), count: this.#integer(bytes, keyEnd + 16) }
          : undefined,
      });
      const last = nodes.at(-1) as Node;
      if (last.child > lastPage) throw this.#corrupt(`page ${number} points past the last page`);
    }
    if (filled !== pageLength - headerLength - upper)
      throw this.#corrupt(`the entries of page ${number} overlap`);
    return { nodes };
  }

  async #overflow(first: number, count: number, length: number, from: number): Promise<Buffer> {
    const { pageLength, lastPage } = this.#meta;
    // A value may have more pages than it needs, because it may have overwritten a longer value in place.
    if (first + count - 1 > lastPage || count * pageLength < headerLength + length) {
      throw this.#corrupt(`page ${from} has a large value of the wrong length`);
    }
    for (let page = first; page < first + count; page++) this.#use(page);
    const bytes = await this.#read(first * pageLength, headerLength + length);
    const sound =
      this.#integer(bytes, 0) === first &&
      bytes.readUInt16LE(18) === pageFlags.overflow &&
      bytes.readUInt32LE(20) === count;
    if (!sound) throw this.#corrupt(`page ${first} is not an overflow page`);
    return bytes.subarray(headerLength);
  }

  /**
   * A free list is a count followed by page numbers. A value of -n marks the next number as the start of a run of n pages. A value
   * of 0 is an empty slot.
   */
  #useFreeList(list: Buffer): void {
    const count = list.length >= 8 ? list.readBigInt64LE(0) : -1n;
    if (count < 0n || count > BigInt(list.length / 8 - 1))
      throw this.#corrupt('the list of free pages is unreadable');
    let run = 1;
    for (let index = 1; index <= Number(count); index++) {
      const entry = Number(list.readBigInt64LE(index * 8));
      if (entry < 0) {
        run = -entry;
        continue;
      }
      if (entry > 0) for (let page = entry; page < entry + run; page++) this.#use(page);
      run = 1;
    }
  }

  #use(page: number): void {
    if (!(page >= 0 && page <= this.#meta.lastPage))
      throw this.#corrupt(`page ${page} is past the last page`);
    const mask = 1 << (page & 7);
    const byte = this.#used[page >> 3] as number;
    if (byte & mask) throw this.#corrupt(`page ${page} is used twice`);
    this.#used[page >> 3] = byte | mask;
  }

  async #read(offset: number, length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    let filled = 0;
    this.#bytesSinceYield += length;
    // Most reads are synchronous, because an asynchronous read of a cached page costs several times as much.
    if (this.#bytesSinceYield >= bytesPerYield) {
      this.#bytesSinceYield = 0;
      filled = (await this.#file.read(bytes, 0, length, offset)).bytesRead;
    }
    while (filled < length) {
      const got = readSync(this.#file.fd, bytes, filled, length - filled, offset + filled);
      if (got === 0) throw this.#corrupt('the file is truncated');
      filled += got;
    }
    return bytes;
  }

  #integer(bytes: Buffer, at: number): number {
    const value = bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 0x1_0000_0000;
    if (value > Number.MAX_SAFE_INTEGER) throw this.#corrupt('a number is out of bounds');
    return value;
  }

  #corrupt(detail: string): Error {
    return corruptError(this.#path, detail);
  }
}

interface Node {
  readonly key: Buffer;
  /** In a branch, the page number of the subtree. */
  readonly child: number;
  /** In a leaf, the part of the value that is stored inline. */
  readonly value: Buffer;
  readonly valueLength: number;
  readonly overflow: { readonly first: number; readonly count: number } | undefined;
}

/** Compares free list keys, which are 64-bit integers in native byte order. */
function compareIntegers(a: Uint8Array, b: Uint8Array): number {
  for (let i = 7; i >= 0; i--) {
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}
