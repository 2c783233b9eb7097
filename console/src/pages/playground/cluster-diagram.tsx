import { Inbox, Pause, Scissors, X } from 'lucide-react';
import type { CSSProperties, ReactElement } from 'react';
import { plural } from '../../text/format.ts';
import { lagText, lagWarningMs } from '../../text/regions.ts';
import { Badge } from '../../ui/badge.tsx';
import { nodeColor } from '../../ui/node.tsx';
import { RegionName } from '../../ui/region-rows.tsx';
import { type LinkState, linkState, positionOf, regionLinkState, statusOf } from './cluster-picture.ts';
import type { PlaygroundNode, PlaygroundState, RegionsState } from './control.ts';

/** With more nodes than this, labels would overlap. The list below the diagram has the same information. */
const labeledNodesMax = 8;

const legend: readonly (readonly [LinkState, string])[] = [
  ['up', 'Up'],
  ['suspect', 'Suspect'],
  ['failed', 'Failed'],
  ['cut', 'Cut'],
];

export function ClusterDiagram({ state }: { readonly state: PlaygroundState }): ReactElement {
  return (
    <div className="playground-figure">
      {state.regions === undefined ? (
        <NodeDiagram state={state} nodes={state.nodes} name="The cluster" />
      ) : (
        <RegionDiagrams state={state} regions={state.regions} />
      )}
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

function RegionDiagrams({
  state,
  regions: { list, delayMs },
}: {
  readonly state: PlaygroundState;
  readonly regions: RegionsState;
}): ReactElement {
  const links = list.flatMap((one, index) =>
    list.slice(index + 1).map((other) => [one.name, other.name] as const),
  );
  const isPair = list.length === 2;
  return (
    <div className="playground-regions" data-pair={isPair}>
      {list.map(({ name, lagMs }) => (
        <section key={name} aria-label={`Region ${name}`}>
          <div className="row">
            <RegionName name={name} />
            <Badge tone={(lagMs ?? Infinity) >= lagWarningMs ? 'warning' : 'neutral'}>
              Lag {lagText(lagMs)}
            </Badge>
          </div>
          <NodeDiagram
            state={state}
            nodes={state.nodes.filter(({ region }) => region === name)}
            name={`The nodes in ${name}`}
          />
        </section>
      ))}
      <ul className="playground-wan" aria-label="Links between regions">
        {links.map(([one, other]) => {
          const kind = regionLinkState(state, one, other);
          const ends = { x1: '0', y1: '50%', x2: '100%', y2: '50%' };
          return (
            <li key={`${one} ${other}`}>
              <span className={isPair ? 'visually-hidden' : ''}>{one}</span>
              <svg aria-hidden="true">
                <line className="playground-link" data-state={kind} {...ends} />
                {kind === 'up' && state.load.rate > 0 && <line className="playground-traffic" {...ends} />}
              </svg>
              <span className={isPair ? 'visually-hidden' : ''}>{other}</span>
              <Badge tone={kind === 'up' ? 'neutral' : 'warning'}>
                {kind === 'up' ? `${delayMs} ms` : legend.find(([each]) => each === kind)?.[1]}
              </Badge>
            </li>
          );
        })}
      </ul>
    </div>
  );
}

interface DiagramProps {
  readonly state: PlaygroundState;
  readonly nodes: readonly PlaygroundNode[];
  readonly name: string;
}

function NodeDiagram({ state, nodes, name: subject }: DiagramProps): ReactElement {
  const placed = nodes.map((node, index) => ({ node, ...positionOf(index, nodes.length) }));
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
  const summary = nodes.map(({ id }) => `${id}: ${statusOf(state, id).label}`).join(', ');
  return (
    <div
      className="playground-diagram"
      role="img"
      aria-label={`${subject}. ${summary}`}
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
