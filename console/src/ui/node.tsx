/** How every page shows a node. */

import type { ReactElement } from 'react';
import { NodeState } from '../gen/kindred/v1/topology_pb.ts';
import type { MachineState } from '../text/machines.ts';
import { Badge } from './badge.tsx';

const colors = 12;

/** The color depends only on the ID, so it survives membership changes. Consecutively numbered nodes get different colors. */
export function nodeColor(id: string): string {
  const [, name = '', number = '1'] = /^(.*?)(\d{1,6})?$/.exec(id) ?? [];
  const offset =
    name === 'n' ? 0 : [...name].reduce((hash, letter) => (31 * hash + letter.charCodeAt(0)) % 997, 0);
  return `var(--node-${(offset + Number(number) + colors - 1) % colors})`;
}

export function NodeName({ id }: { readonly id: string }): ReactElement {
  return (
    <span className="node-name">
      <span style={{ background: nodeColor(id) }} />
      {id}
    </span>
  );
}

export function NodeStateBadge({ state }: { readonly state: MachineState }): ReactElement {
  if (state === 'degraded') return <Badge tone="warning">Degraded</Badge>;
  if (state === 'joining') return <Badge tone="accent">Joining</Badge>;
  if (state === NodeState.UP) return <Badge tone="success">Up</Badge>;
  if (state === NodeState.SUSPECT) return <Badge tone="warning">Suspect</Badge>;
  if (state === NodeState.FAILED) return <Badge tone="danger">Failed</Badge>;
  return <Badge>Unknown</Badge>;
}
