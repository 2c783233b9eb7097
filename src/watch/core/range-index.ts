/**
 * Finds the ranges that contain a key, in time that grows with the logarithm of the number of ranges. This is an interval tree
 * (Cormen et al., "Introduction to Algorithms"), balanced as a treap (Seidel and Aragon, "Randomized Search Trees", 1996).
 *
 * Keys are strings with one character per byte, which sort like their bytes.
 */

/** The keys from `from` (inclusive) to `to` (exclusive). */
export interface NameRange {
  readonly from: string;
  readonly to: string;
}

/** Holds all items with the same range. */
interface TreeNode<Item> extends NameRange {
  /** Most ranges have one item, and a Set takes 200 bytes. */
  item: Item | undefined;
  more: Set<Item> | undefined;
  readonly priority: number;
  /** The greatest `to` in this subtree. */
  reach: string;
  left: Tree<Item>;
  right: Tree<Item>;
}

type Tree<Item> = TreeNode<Item> | undefined;

export class RangeIndex<Item> {
  #root: Tree<Item>;
  /** The state of a xorshift generator. The priorities need only be unrelated to the order of the ranges. */
  #priority = 0x2545f491;

  get isEmpty(): boolean {
    return this.#root === undefined;
  }

  /** The item must not be in the index yet. */
  add(range: NameRange, item: Item): void {
    const known = find(this.#root, range);
    if (known !== undefined) {
      known.more ??= new Set();
      known.more.add(item);
      return;
    }
    this.#priority ^= this.#priority << 13;
    this.#priority ^= this.#priority >>> 17;
    this.#priority ^= this.#priority << 5;
    const { from, to } = range;
    const priority = this.#priority;
    const node = { from, to, item, more: undefined, priority, reach: to, left: undefined, right: undefined };
    this.#root = inserted(this.#root, node);
  }

  delete(range: NameRange, item: Item): void {
    const node = find(this.#root, range);
    if (node === undefined) return;
    if (node.item === item) node.item = undefined;
    else node.more?.delete(item);
    if (node.item === undefined && (node.more?.size ?? 0) === 0) this.#root = without(this.#root, node);
  }

  /** Returns the items whose range contains the key. */
  itemsAt(name: string): readonly Item[] {
    const found: Item[] = [];
    collect(this.#root, name, found);
    return found;
  }
}

function isBefore(a: NameRange, b: NameRange): boolean {
  return a.from === b.from ? a.to < b.to : a.from < b.from;
}

function find<Item>(tree: Tree<Item>, range: NameRange): Tree<Item> {
  let node = tree;
  while (node !== undefined && (node.from !== range.from || node.to !== range.to))
    node = isBefore(range, node) ? node.left : node.right;
  return node;
}

function collect<Item>(tree: Tree<Item>, name: string, found: Item[]): void {
  for (let node = tree; node !== undefined && name < node.reach; node = node.right) {
    // Comparisons are most of the cost, so this loop descends to the left without checking each node's reach.
    while (name < node.from) {
      node = node.left;
      if (node === undefined) return;
    }
    collect(node.left, name, found);
    if (name >= node.to) continue;
    if (node.item !== undefined) found.push(node.item);
    if (node.more !== undefined) for (const item of node.more) found.push(item);
  }
}

function inserted<Item>(node: Tree<Item>, added: TreeNode<Item>): TreeNode<Item> {
  if (node === undefined || added.priority > node.priority) return linked(added, ...split(node, added));
  return isBefore(added, node)
    ? linked(node, inserted(node.left, added), node.right)
    : linked(node, node.left, inserted(node.right, added));
}

/** Returns the nodes that sort before the range, and the rest. */
function split<Item>(node: Tree<Item>, range: NameRange): [Tree<Item>, Tree<Item>] {
  if (node === undefined) return [undefined, undefined];
  if (isBefore(node, range)) {
    const [before, after] = split(node.right, range);
    return [linked(node, node.left, before), after];
  }
  const [before, after] = split(node.left, range);
  return [before, linked(node, after, node.right)];
}

/** Every node in `before` must sort before every node in `after`. */
function join<Item>(before: Tree<Item>, after: Tree<Item>): Tree<Item> {
  if (before === undefined || after === undefined) return before ?? after;
  return before.priority > after.priority
    ? linked(before, before.left, join(before.right, after))
    : linked(after, join(before, after.left), after.right);
}

function without<Item>(node: Tree<Item>, removed: TreeNode<Item>): Tree<Item> {
  if (node === undefined) return undefined;
  if (node === removed) return join(node.left, node.right);
  return isBefore(removed, node)
    ? linked(node, without(node.left, removed), node.right)
    : linked(node, node.left, without(node.right, removed));
}

function linked<Item>(node: TreeNode<Item>, left: Tree<Item>, right: Tree<Item>): TreeNode<Item> {
  node.left = left;
  node.right = right;
  node.reach = node.to;
  if (left !== undefined && left.reach > node.reach) node.reach = left.reach;
  if (right !== undefined && right.reach > node.reach) node.reach = right.reach;
  return node;
}
