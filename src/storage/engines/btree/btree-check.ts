/**
 * Verifies an LMDB file before LMDB maps it. LMDB has no checksums and trusts every page number, offset and
 * length, so one flipped bit can crash the process, misdirect a search or allocate a page twice. This check
 * verifies that the meta pages agree and that the pages of both trees are well-formed. It also verifies the
 * key order and the counters. No page may be used twice, or be both free and in use. The value checksums
 * catch any bit flips that preserve the key order.
 */

import { readSync } from 'node:fs';
import { type FileHandle, open, truncate } from 'node:fs/promises';
import { compareBytes } from '../../../core/bytes.ts';
import { crc32 } from '../../../env/crc32.ts';
import { pathExists } from '../../data-directory/directories.ts';
import { flippedBitOf } from '../../flipped-bit.ts';
import { openValue } from '../../value-envelope.ts';
import { corruptError } from '../engine-failure.ts';
import {
  depthMax,
  headerLength,
  integerAt,
  type Meta,
  mapBytes,
  metaLength,
  metaOf,
  type Node,
  nodesOf,
  noRoot,
  PageError,
  pageFlags,
  type Tree,
  transactionOf,
} from './btree-pages.ts';

/** The size of a new file, which has only the two meta pages, at the largest page size. */
const newFileBytesMax = 2 * 65_536;
/** The number of bytes to read before yielding to the event loop, so that the node keeps responding to liveness probes. */
const bytesPerYield = 256 * 1024;

export interface BtreeCheckOptions {
  /** If false, only the meta pages are checked. */
  readonly pages: boolean;
  /** True if the file is known to have been initialized. */
  readonly mustExist?: boolean;
}

/** Throws EngineError `damaged` if the file is corrupt. */
export async function checkBtreeFile(path: string, options: BtreeCheckOptions): Promise<void> {
  const { pages, mustExist = false } = options;
  if (!pathExists(path)) {
    if (mustExist) throw corruptError(path, 'the file is missing');
    return;
  }
  const file = await open(path, 'r');
  try {
    const mayBeNew = !mustExist && (await file.stat()).size <= newFileBytesMax;
    // A power failure during the first start can leave a file of zeros. Truncate such a file, so that LMDB
    // initializes it again.
    if (mayBeNew && (await file.readFile()).every((byte) => byte === 0)) await truncate(path);
    else await new BtreeCheck(file).run(pages);
  } catch (error) {
    throw error instanceof PageError ? corruptError(path, error.message) : error;
  } finally {
    await file.close();
  }
}

class BtreeCheck {
  readonly #file: FileHandle;
  #meta!: Meta;
  #used!: Uint8Array;
  #bytesSinceYield = 0;

  constructor(file: FileHandle) {
    this.#file = file;
  }

  async run(pages: boolean): Promise<void> {
    this.#meta = await this.#newestMeta();
    if (!pages) return;
    this.#used = new Uint8Array(Math.ceil((this.#meta.lastPage + 1) / 8));
    this.#use(0);
    this.#use(1);
    await this.#walk('main', this.#meta.main, compareBytes, (value, node, page) => {
      if (hasCorruptKey(page, node, value))
        throw new PageError(`a key in page ${integerAt(page, 0)} is corrupt`);
    });
    const lists: Buffer[] = [];
    await this.#walk('free-list', this.#meta.free, compareIntegers, (value) => lists.push(value));
    for (const list of lists) this.#useFreeList(list);
  }

  async #newestMeta(): Promise<Meta> {
    // Page 0 holds the page size, which is needed to locate page 1.
    const first = metaOf(await this.#read(0, metaLength), 0);
    const second = metaOf(await this.#read(first.pageLength, metaLength), 1);
    const difference = Math.abs(first.transaction - second.transaction);
    // Transaction n writes meta page n mod 2, so the two transaction numbers are consecutive. In a new file, both are zero.
    const inTurn = difference === 1 && first.transaction % 2 === 0 && second.transaction % 2 === 1;
    const justMade = first.transaction === 0 && second.transaction === 0;
    if (first.pageLength !== second.pageLength || !(inTurn || justMade))
      throw new PageError('the meta pages disagree');
    const [older, newer] = first.transaction > second.transaction ? [second, first] : [first, second];
    // A flipped bit can leave the numbers consecutive but in the wrong order, which would undo the last commit.
    if ((await this.#lastChangeOf(older)) > (await this.#lastChangeOf(newer)))
      throw new PageError('the meta pages are out of order');
    if (newer.lastPage * newer.pageLength > mapBytes)
      throw new PageError('the number of pages is out of bounds');
    return newer;
  }

  /** Returns the transaction that wrote the roots. LMDB keeps the pages of both meta pages' trees. */
  async #lastChangeOf({ main, free, pageLength }: Meta): Promise<number> {
    let transaction = 0;
    for (const { root } of [main, free])
      if (root !== noRoot)
        transaction = Math.max(transaction, transactionOf(await this.#read(root * pageLength, headerLength)));
    return transaction;
  }

  /** Visits every entry of a tree in order and verifies the tree's counters. */
  async #walk(
    name: string,
    tree: Tree,
    compare: (a: Uint8Array, b: Uint8Array) => number,
    visit: (value: Buffer, node: Node, page: Buffer) => void,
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
      const nodes = nodesOf(this.#meta, bytes, number, isLeaf);
      if (isLeaf) leafPages++;
      else branchPages++;
      for (const [index, node] of nodes.entries()) {
        const isLeast = !isLeaf && index === 0;
        // Searches ignore a branch's first key, because the first child holds everything below the second key.
        const key = isLeast ? lower : node.key;
        if (key !== undefined && !isLeast) {
          const before = index > 0 && !(index === 1 && !isLeaf) ? nodes[index - 1]?.key : undefined;
          if (before !== undefined && compare(before, key) >= 0)
            throw new PageError(`keys out of order in page ${number}`);
          if (lower !== undefined && compare(key, lower) < 0)
            throw new PageError(`a key in page ${number} is too small`);
          if (upper !== undefined && compare(key, upper) >= 0)
            throw new PageError(`a key in page ${number} is too large`);
        }
        if (!isLeaf) {
          await page(node.child, depth + 1, key, nodes[index + 1]?.key ?? upper);
          continue;
        }
        if (previous !== undefined && compare(previous, node.key) >= 0) {
          throw new PageError(`keys out of order in page ${number}`);
        }
        previous = node.key;
        entries++;
        const { overflow } = node;
        overflowPages += overflow?.count ?? 0;
        const value =
          overflow === undefined
            ? node.value
            : await this.#overflow(overflow.first, overflow.count, node.valueLength, number);
        visit(value, node, bytes);
      }
    };

    if ((tree.root === noRoot) !== (tree.depth === 0) || tree.depth > depthMax) {
      throw new PageError(`the ${name} tree has no root`);
    }
    if (tree.root !== noRoot) await page(tree.root, 1, undefined, undefined);
    if (
      branchPages !== tree.branchPages ||
      leafPages !== tree.leafPages ||
      overflowPages !== tree.overflowPages ||
      entries !== tree.entries
    ) {
      throw new PageError(`the page and entry counts of the ${name} tree do not match its contents`);
    }
  }

  async #overflow(first: number, count: number, length: number, from: number): Promise<Buffer> {
    const { pageLength, lastPage } = this.#meta;
    // A value may have more pages than it needs, because it may have overwritten a longer value in place.
    if (first + count - 1 > lastPage || count * pageLength < headerLength + length) {
      throw new PageError(`page ${from} has a large value of the wrong length`);
    }
    for (let page = first; page < first + count; page++) this.#use(page);
    const bytes = await this.#read(first * pageLength, headerLength + length);
    const sound =
      integerAt(bytes, 0) === first &&
      bytes.readUInt16LE(18) === pageFlags.overflow &&
      bytes.readUInt32LE(20) === count;
    if (!sound) throw new PageError(`page ${first} is not an overflow page`);
    return bytes.subarray(headerLength);
  }

  /**
   * A free list is a count followed by page numbers. A value of -n marks the next number as the start of a run of n pages. A value
   * of 0 is an empty slot.
   */
  #useFreeList(list: Buffer): void {
    const count = list.length >= 8 ? list.readBigInt64LE(0) : -1n;
    if (count < 0n || count > BigInt(list.length / 8 - 1))
      throw new PageError('the list of free pages is unreadable');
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
      throw new PageError(`page ${page} is past the last page`);
    const mask = 1 << (page & 7);
    const byte = this.#used[page >> 3] as number;
    if (byte & mask) throw new PageError(`page ${page} is used twice`);
    this.#used[page >> 3] = byte | mask;
  }

  async #read(offset: number, length: number): Promise<Buffer> {
    if (offset > mapBytes) throw new PageError('a page number is out of bounds');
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
      if (got === 0) throw new PageError('the file is truncated');
      filled += got;
    }
    return bytes;
  }
}

/**
 * A corrupt value is repaired when its key is read, but a corrupt key would just be absent. If a flipped bit in the key or in its length
 * leaves the page well formed, the value's checksum shows where the bit is.
 */
function hasCorruptKey(page: Buffer, { key, overflow }: Node, value: Buffer): boolean {
  const length = value.length - 4;
  if (length < 0) return false;
  const difference = crc32(value.subarray(0, length), crc32(key)) ^ value.readUInt32BE(length);
  if (difference === 0) return false;
  const bit = flippedBitOf(difference, key.length + length);
  if (bit !== undefined || overflow !== undefined) return bit !== undefined && bit < 8 * key.length;
  // Entries are padded to an even length, so only the lowest bit of the key's length can flip unnoticed.
  const rest = page.subarray(key.byteOffset - page.byteOffset);
  const keyEnd = key.length ^ 1;
  return (
    openValue(crc32, rest.subarray(0, keyEnd), rest.subarray(keyEnd, keyEnd + value.length)) !== undefined
  );
}

/** Compares free list keys, which are 64-bit integers in native byte order. */
function compareIntegers(a: Uint8Array, b: Uint8Array): number {
  for (let i = 7; i >= 0; i--) {
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}
