/** The hash ring. It starts at the top and runs clockwise. The outer track shows the first replicas, and inner tracks show the others. */

import { type ReactElement, type ReactNode, useMemo } from 'react';
import { nodeColor } from './node.tsx';
import './ring.css';
import { type PlacementTable, positionOf, slicesOf, type Track, tracksOf } from './ring-slices.ts';

interface RingProps {
  readonly placement: PlacementTable;
  /** Describes the picture for screen readers. */
  readonly label: string;
  /** The IDs of the nodes to fade, such as the failed ones. */
  readonly dimmed?: readonly string[];
  /** Returns the ID whose color a node gets. Defaults to the node's own ID. */
  readonly colorIdOf?: (id: string) => string;
  /** The ring token of a key to mark, as `Locate` returns it. */
  readonly token?: string | undefined;
  /** The content of the center. */
  readonly children?: ReactNode;
}

function point(position: number, radius: number): string {
  const angle = 2 * Math.PI * position;
  return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
}

function sector(from: number, to: number, outer: number, inner: number): string {
  return `M${point(from, outer)}A${outer} ${outer} 0 0 1 ${point(to, outer)}L${point(to, inner)}A${inner} ${inner} 0 0 0 ${point(from, inner)}Z`;
}

/** Returns one SVG path for each node. */
function pathsOf(slices: readonly (readonly string[])[], tracks: readonly Track[]): Map<string, string> {
  const gap = 0.0007;
  const paths = new Map<string, string>();
  for (const [slice, replicas] of slices.entries()) {
    for (const [rank, [outer, inner]] of tracks.entries()) {
      const id = replicas[rank];
      if (id === undefined) break;
      const path = sector(slice / slices.length + gap, (slice + 1) / slices.length - gap, outer, inner);
      paths.set(id, (paths.get(id) ?? '') + path);
    }
  }
  return paths;
}

export function Ring({ placement, label, dimmed = [], colorIdOf, token, children }: RingProps): ReactElement {
  const slices = useMemo(() => slicesOf(placement, token), [placement, token]);
  const paths = useMemo(() => [...pathsOf(slices, tracksOf(placement))], [slices, placement]);
  const position = token === undefined ? undefined : positionOf(token);
  const slice = Math.floor((position ?? 0) * slices.length);
  const innermost = tracksOf(placement).at(-1)?.[1] ?? 0;
  return (
    <div className="ring">
      <svg viewBox="-104 -104 208 208" role="img" aria-label={label}>
        {paths.map(([id, path]) => (
          <path
            key={id}
            d={path}
            style={{ fill: nodeColor(colorIdOf?.(id) ?? id), opacity: dimmed.includes(id) ? 0.15 : 1 }}
          />
        ))}
        {position !== undefined && (
          <g className="ring-marker">
            <path d={sector(slice / slices.length, (slice + 1) / slices.length, 95, innermost - 1)} />
            <polygon points="0,-96 -4,-103 4,-103" transform={`rotate(${360 * position})`} />
          </g>
        )}
      </svg>
      <div>{children}</div>
    </div>
  );
}
