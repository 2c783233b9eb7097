/**
 * Salvages an LMDB file. It walks the tree as far as that is well formed, and then searches the whole file for the leaves of the key
 * ranges that it couldn't reach. LMDB leaves old copies of pages behind, so the newest leaf that spans a key decides about that key.
 */

import { join } from 'node:path';
import { compareBytes } from '../../core/bytes.ts';
import { crc32 } from '../../env/crc32.ts';
import { pathExists } from '../data-directory/directories.ts';
import { ReadOnlyFile } from '../data-directory/read-only-file.ts';
import {
  depthMax,
  headerLength,
  integerAt,
  type Meta,
  metaLength,
  metaOf,
  type Node,
  nodeAt,
  nodesOf,
  noRoot,
  PageError,
  pageLengths,
  transactionOf,
} from '../engines/btree/btree-pages.ts';
import { openValue } from '../value-envelope.ts';
import { type Doubt, type FoundEntry, leniently } from './salvage-source.ts';

type Report = (problem: string) => void;
type Found = Generator<FoundEntry | undefined, undefined>;

/** `to` is exclusive. */
interface Range {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

interface Leaf {
  readonly number: number;
  /** A leaf that the tree reaches ranks above all others up to the tree's own transaction. */
  readonly transaction: number;
  readonly first: Uint8Array;
  readonly last: Uint8Array;
}

const allKeys: Range = { from: new Uint8Array(0), to: Uint8Array.of(0xff) };

/** See `SalvageSource`. */
export function* btreeSource(folder: string, onUnreadable: Report): Found {
  const path = join(folder, 'data.mdb');
  if (!pathExists(path)) return void onUnreadable('data.mdb is missing');
  const file = new ReadOnlyFile(path, leniently);
  try {
    yield* new BtreeSalvage(file, (problem) => onUnreadable(`in data.mdb, ${problem}`)).entries();
  } finally {
    file.close();
  }
}

class BtreeSalvage {
  readonly #file: ReadOnlyFile;
  readonly #report: Report;
  readonly #pageLength: number;
  /** One byte for each page, which is 1 if the tree reaches it. */
  readonly #reached: Uint8Array;
  readonly #lost: Range[] = [];
  /** Is set if the tree may be older than the last commit. */
  #doubt: Doubt | undefined;

  constructor(file: ReadOnlyFile, report: Report) {
    this.#file = file;
    this.#report = report;
    // Every page begins with its number.
    const hasNumber = (length: number, number: number): boolean =>
      (number + 1) * length <= file.size && integerAt(file.read(number * length, 8), 0) === number;
    this.#pageLength =
      pageLengths.find((length) => [1, 2, 3].some((page) => hasNumber(length, page))) ?? 4_096;
    this.#reached = new Uint8Array(Math.ceil(file.size / this.#pageLength));
  }

  *entries(): Found {
    const metas = [0, 1].flatMap(
      (index) => this.#parsed(() => metaOf(this.#page(index).subarray(0, metaLength), index)) ?? [],
    );
    // The numbers in a meta page may be corrupt, so the root shows how new it is.
    const ageOf = ({ main }: Meta): number =>
      main.root === noRoot ? 0 : transactionOf(this.#page(main.root));
    const [meta] = metas.sort((a, b) => ageOf(b) - ageOf(a));
    const newest = meta === undefined ? 0 : ageOf(meta);
    const isLatest = metas.length === 2 && metas.every(({ transaction }) => transaction <= newest);
    if (!isLatest) this.#doubt = 'any-key';
    if (meta === undefined) this.#lost.push(allKeys);
    else if (meta.main.root !== noRoot) {
      const bounds = {
        pageLength: this.#pageLength,
        transaction: newest,
        lastPage: Number.POSITIVE_INFINITY,
      };
      yield* this.#walk({ ...meta, ...bounds }, meta.main.root, 1, allKeys, allKeys);
    }
    if (!isLatest && metas.length === 2) this.#report('a meta page or the root is corrupt');
    if (this.#lost.length > 0 || !isLatest) yield* this.#search(isLatest ? undefined : newest, newest);
  }

  *#walk(meta: Meta, number: number, depth: number, range: Range, parent: Range): Found {
    const isLeaf = depth >= Math.min(meta.main.depth, depthMax);
    const nodes = this.#parsed(() => nodesOf(meta, this.#page(number), number, isLeaf));
    if (nodes === undefined) return void this.#lost.push(range);
    // Searches ignore a branch's first key.
    const keys = nodes.slice(isLeaf ? 0 : 1).map(({ key }) => key);
    if (
      !keys.every(
        (key, at) => contains(range, key) && (at === 0 || compareBytes(keys[at - 1] as Buffer, key) < 0),
      )
    ) {
      this.#report(`the keys of page ${number} are out of order`);
      // The parent's key may be the corrupt one, in which case this page has keys from a neighboring range.
      return void this.#lost.push(parent);
    }
    this.#reached[number] = 1;
    for (const [at, node] of nodes.entries()) {
      const own = { from: at === 0 ? range.from : node.key, to: nodes[at + 1]?.key ?? range.to };
      if (isLeaf) yield [node.key, this.#valueOf(node), this.#doubt];
      else yield* this.#walk(meta, node.child, depth + 1, own, range);
    }
  }

  /** If the tree is older than the last commit, the leaves from after its transaction `outdated` count wherever their keys are. */
  *#search(outdated: number | undefined, newest: number): Found {
    const isNewer = (transaction: number): boolean => outdated !== undefined && transaction > outdated;
    const leaves: Leaf[] = [];
    for (let number = 2; number < this.#reached.length; number++) {
      yield undefined;
      const keys = this.#intactEntries(number)
        .map(([key]) => key)
        .sort(compareBytes);
      const [first, last] = [keys[0], keys.at(-1)];
      const written = transactionOf(this.#page(number));
      if (first === undefined || last === undefined) continue;
      const isLost = this.#lost.some(
        ({ from, to }) => compareBytes(last, from) >= 0 && compareBytes(first, to) < 0,
      );
      // The commit that a crash interrupted may have left some of its pages.
      if (outdated === undefined ? !isLost || written === newest + 1 : !isLost && !isNewer(written)) continue;
      const transaction = this.#reached[number] === 1 ? newest + 0.5 : written;
      leaves.push({ number, transaction, first: Uint8Array.from(first), last: Uint8Array.from(last) });
    }
    leaves.sort((a, b) => compareBytes(a.first, b.first));
    let earlier: Leaf[] = [];
    for (const [at, leaf] of leaves.entries()) {
      earlier = earlier.filter(({ last }) => compareBytes(last, leaf.first) >= 0);
      let end = at + 1;
      while (end < leaves.length && compareBytes((leaves[end] as Leaf).first, leaf.last) <= 0) end++;
      const newer = [...earlier, ...leaves.slice(at + 1, end)].filter(
        ({ transaction }) => transaction > leaf.transaction,
      );
      earlier.push(leaf);
      if (this.#reached[leaf.number] === 1) continue;
      for (const [key, value] of this.#intactEntries(leaf.number)) {
        const isReplaced = newer.some(
          ({ first, last }) => compareBytes(first, key) <= 0 && compareBytes(key, last) <= 0,
        );
        if (!isReplaced && (isNewer(leaf.transaction) || this.#lost.some((range) => contains(range, key))))
          yield [key, value, this.#doubt ?? 'range'];
      }
    }
  }

  /** Reads any page as a leaf, and trusts only the checksums. */
  #intactEntries(number: number): FoundEntry[] {
    const page = this.#page(number);
    const entries: FoundEntry[] = [];
    for (let at = headerLength; at < Math.min(page.length, headerLength + page.readUInt16LE(20)); at += 2) {
      const node = nodeAt(page, headerLength + page.readUInt16LE(at), true);
      if (node === undefined || node.key.length === 0) continue;
      const value = this.#valueOf(node);
      if (openValue(crc32, node.key, value) !== undefined) entries.push([node.key, value]);
    }
    return entries;
  }

  #valueOf({ value, overflow, valueLength }: Node): Uint8Array {
    if (overflow === undefined) return value;
    const length = Math.min(valueLength, overflow.count * this.#pageLength);
    return this.#file.read(overflow.first * this.#pageLength + headerLength, length);
  }

  /** A page beyond the end of the file reads as zeros. */
  #page(number: number): Buffer {
    const bytes = this.#file.read(number * this.#pageLength, this.#pageLength);
    return bytes.length === this.#pageLength ? bytes : Buffer.concat([bytes], this.#pageLength);
  }

  #parsed<Result>(parse: () => Result): Result | undefined {
    try {
      return parse();
    } catch (error) {
      if (!(error instanceof PageError)) throw error;
      return void this.#report(error.message);
    }
  }
}

function contains({ from, to }: Range, key: Uint8Array): boolean {
  return compareBytes(from, key) <= 0 && compareBytes(key, to) < 0;
}
