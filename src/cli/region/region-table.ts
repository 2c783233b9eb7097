/** The summary of each region in `kindred status`. */

import type { NodeReport } from '../../toolkit/output/cluster-status.ts';
import { formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';

/** Returns an empty string if the cluster has no regions. */
export function regionTable(
  regions: readonly string[],
  nodes: readonly NodeReport[],
  columns: number,
): string {
  if (regions.length === 0) return '';
  const rows = regions.map((region) => {
    const members = nodes.filter((node) => node.region === region);
    const up = members.filter(({ state }) => state === 'up').length;
    const tombstones = members.flatMap(({ gauges }) => gauges['tombstones'] ?? []);
    return [
      region,
      `${up} of ${members.length}`,
      ...regions.map((from) => lagText(members, from)),
      tombstones.length === 0 ? '-' : String(tombstones.reduce((sum, count) => sum + count)),
    ];
  });
  const head = ['region', 'nodes up', ...regions.map((from) => `lag from ${from}`), 'tombstones'];
  return `${plainTable(head, rows, columns)}\n`;
}

/** Formats the largest lag among the nodes that responded. */
function lagText(nodes: readonly NodeReport[], source: string): string {
  const lagsMs = nodes
    .flatMap(({ lags = [] }) => lags.filter(({ from }) => from === source))
    .map(({ lagMs }) => lagMs ?? Number.POSITIVE_INFINITY);
  if (lagsMs.length === 0) return nodes.every(({ error }) => error === null) ? '-' : 'unknown';
  const lagMs = Math.max(...lagsMs);
  // Round up, because the lag is an upper bound.
  return Number.isFinite(lagMs) ? formatDurationMs(Math.ceil(lagMs / 1_000) * 1_000) : 'unknown';
}
