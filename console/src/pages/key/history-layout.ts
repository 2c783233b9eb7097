/** Arranges the history in columns, with the current versions last. An edge never passes behind a box. */

import type { HistoryNode } from './history.ts';

export const boxWidth = 184;
export const boxHeight = 84;
const columnGap = 52;
const rowGap = 14;

export interface Box {
  readonly node: HistoryNode;
  readonly x: number;
  readonly y: number;
}

export interface HistoryLayout {
  readonly width: number;
  readonly height: number;
  readonly boxes: readonly Box[];
  /** One SVG path for each edge. */
  readonly edges: readonly { readonly id: string; readonly path: string }[];
}

/** Counts the columns from the right. */
function depthsOf(nodes: ReadonlyMap<string, HistoryNode>): Map<string, number> {
  const depths = new Map<string, number>();
  const visit = (id: string): number => {
    if (!depths.has(id)) {
      const { status, successors } = nodes.get(id) as HistoryNode;
      // Setting a depth first ends the recursion even if forged contexts have created a cycle.
      depths.set(id, 0);
      depths.set(id, Math.max(Number(status === 'superseded'), ...successors.map((next) => visit(next) + 1)));
    }
    return depths.get(id) as number;
  };
  for (const id of nodes.keys()) visit(id);
  return depths;
}

export function layoutOf(history: readonly HistoryNode[]): HistoryLayout {
  const depths = depthsOf(new Map(history.map((node) => [node.id, node])));
  const depthOf = (id: string): number => depths.get(id) as number;
  const deepest = Math.max(0, ...depths.values());
  /** For each column, the vertical centers of its boxes and of the lanes in which a node's edges cross it. */
  const columns: Map<string, number>[] = [];
  const centerOf = (id: string, depth = depthOf(id)): number => columns[depth]?.get(id) ?? 0;
  let height = 0;
  for (let depth = 0; depth <= deepest; depth++) {
    const slots = history.flatMap(({ id, successors }) => {
      const ahead = successors.filter((next) => depthOf(next) < depth);
      if (depthOf(id) < depth || (depthOf(id) > depth && ahead.length === 0)) return [];
      const targets = ahead.map((next) => centerOf(depthOf(next) === depth - 1 ? next : id, depth - 1));
      const pull = targets.length === 0 ? 1e9 : targets.reduce((a, b) => a + b) / targets.length;
      return [{ id, pull, size: depthOf(id) === depth ? boxHeight : rowGap }];
    });
    const total = slots.reduce((sum, { size }) => sum + size + rowGap, -rowGap);
    const column = new Map<string, number>();
    let top = -total / 2;
    for (const { id, size } of slots.sort((a, b) => a.pull - b.pull)) {
      column.set(id, top + size / 2);
      top += size + rowGap;
    }
    columns.push(column);
    height = Math.max(height, total);
  }
  const leftOf = (depth: number): number => (deepest - depth) * (boxWidth + columnGap);
  const pathOf = (from: string, to: string): string => {
    let y = height / 2 + centerOf(from);
    let path = `M${leftOf(depthOf(from)) + boxWidth} ${y}`;
    for (let depth = depthOf(from) - 1; depth >= depthOf(to); depth--) {
      const isLast = depth === depthOf(to);
      const [x, next] = [leftOf(depth), height / 2 + centerOf(isLast ? to : from, depth)];
      const bend = x - columnGap / 2 - 4;
      path += `C${bend} ${y} ${bend} ${next} ${x - 10} ${next}H${isLast ? x - 2 : x + boxWidth}`;
      y = next;
    }
    return path;
  };
  return {
    width: leftOf(0) + boxWidth,
    height,
    boxes: history
      .map((node) => ({ node, x: leftOf(depthOf(node.id)), y: (height - boxHeight) / 2 + centerOf(node.id) }))
      .sort((a, b) => a.x - b.x || a.y - b.y),
    edges: history.flatMap(({ id, successors }) =>
      successors.map((next) => ({ id: `${id} ${next}`, path: pathOf(id, next) })),
    ),
  };
}
