import { Inbox, Pause, Scissors, X } from 'lucide-react';
import type { CSSProperties, ReactElement } from 'react';
import { plural } from '../../text/format.ts';
import { Badge } from '../../ui/badge.tsx';
import { nodeColor } from '../../ui/node.tsx';
import { type LinkState, linkState, positionOf, statusOf } from './cluster-picture.ts';
import type { PlaygroundNode, PlaygroundState } from './control.ts';

/** With more nodes than this, labels would overlap. The list below the diagram has the same information. */
const labeledNodesMax = 8;

const legend: readonly (readonly [LinkState, string])[] = [
  ['up', 'Up'],
  ['suspect', 'Suspect'],
  ['failed', 'Failed'],
  ['cut', 'Cut'],
];

export function ClusterDiagram({ state }: { readonly state: PlaygroundState }): ReactElement {
  const placed = state.nodes.map((node, index) => ({ node, ...positionOf(index, state.nodes.length) }));
  const links = placed.flatMap((from, index) =>
    placed.slice(index + 1).map((to) => ({
      name: `${from.node.id}-${to.node.id}`,
      kind: linkState(state, from.node.id, to.node.id),
      ends: { x1: `${from.x}%`, y1: `${from.y}%`, x2: `${to.x}%`, y2: `${to.y}%` },
      // Links cross at their midpoints, so a mark there would be ambiguous.
      mark: { left: `${0.6 * from.x + 0.4 * to.x}%`, top: `${0.6 * from.y + 0.4 * to.y}%` },
    })),
  );
  const isLabeled = placed.length <= labeledNodesMax;
  const summary = state.nodes.map(({ id }) => `${id}: ${statusOf(state, id).label}`).join(', ');
  return (
    <div className="playground-figure">
      <div
        className="playground-diagram"
        role="img"
        aria-label={`The cluster. ${summary}`}
        data-dense={!isLabeled}
      >
        <svg aria-hidden="true">
          {links.map(({ name, kind, ends }) => (
            <g key={name}>
              <line className="playground-link" data-state={kind} {...ends} />
              {kind === 'up' && state.load.rate > 0 && <line className="playground-traffic" {...ends} />}
            </g>
          ))}
        </svg>
        {links
          .filter(({ kind }) => kind === 'cut' && isLabeled)
          .map(({ name, mark }) => (
            <span key={name} className="playground-scissors" style={mark}>
              <Scissors size={13} />
            </span>
          ))}
        {placed.map(({ node, x, y }) => (
          <div
            key={node.id}
            className="playground-node"
            data-process={node.process}
            data-upper={y < 50}
            style={{ left: `${x}%`, top: `${y}%`, '--node': nodeColor(node.id) } as CSSProperties}
          >
            <span className="playground-disc">
              {node.id}
              {node.process === 'stopped' && <X size={18} data-tone="danger" />}
              {node.process === 'paused' && <Pause size={18} data-tone="warning" />}
            </span>
            {isLabeled && <NodeLabels state={state} node={node} />}
          </div>
        ))}
      </div>
      <ul className="playground-legend" aria-label="Link styles">
        {legend.map(([kind, label]) => (
          <li key={kind}>
            <svg aria-hidden="true" width="22" height="6">
              <line className="playground-link" data-state={kind} x1="1" y1="3" x2="21" y2="3" />
            </svg>
            {label}
          </li>
        ))}
      </ul>
    </div>
  );
}

function NodeLabels({
  state,
  node,
}: {
  readonly state: PlaygroundState;
  readonly node: PlaygroundNode;
}): ReactElement {
  const { label, tone } = statusOf(state, node.id);
  const waiting = node.peers.filter(({ hints }) => hints > 0);
  const hints = waiting.reduce((total, peer) => total + peer.hints, 0);
  return (
    <span className="playground-labels">
      {tone !== 'success' && <Badge tone={tone}>{label}</Badge>}
      {hints > 0 && (
        <Badge tone="accent">
          <Inbox size={12} />
          {plural(hints, 'hint')}
          {waiting.length === 1 && ` for ${waiting[0]?.id}`}
        </Badge>
      )}
    </span>
  );
}
