/** Draws which write superseded which, and says the same in words. */

import { type ReactElement, useMemo } from 'react';
import { ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { listText, plural } from '../../text/format.ts';
import { Badge } from '../../ui/badge.tsx';
import { nodeColor } from '../../ui/node.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { clockText, compacted, dotText, type NodeNames, storeOf } from './clocks.ts';
import { type DotRange, type HistoryNode, historyOf } from './history.ts';
import { type Box, boxHeight, boxWidth, layoutOf } from './history-layout.ts';
import { type Inspection, idOf, seenByAny } from './inspection.ts';

interface GraphCardProps {
  readonly inspection: Inspection;
  readonly policy: ConflictPolicy | undefined;
}

export function GraphCard({ inspection, policy }: GraphCardProps): ReactElement | undefined {
  const { response, writes, names } = inspection;
  const history = useMemo(() => {
    const current = new Set(response.merged.map(idOf));
    // The clock of a CRDT also covers its updates, which are merged and not superseded.
    return historyOf(writes, current, current.has('crdt') ? [] : seenByAny(response));
  }, [response, writes]);
  if (policy === ConflictPolicy.LINEARIZABLE || response.merged.every(({ dot }) => !dot)) return undefined;
  const isLastWriteWins = policy === ConflictPolicy.LAST_WRITE_WINS;
  const unlinked = isLastWriteWins
    ? 'lost to a write with a later timestamp'
    : "was superseded, but the remaining clocks don't show by which write";
  const nameOf = (id: string): string =>
    titleOf(history.find((node) => node.id === id) as HistoryNode, names);
  const fateOf = ({ status, successors }: HistoryNode): string => {
    if (status === 'current') return 'is a current version';
    if (status === 'unavailable') return 'is not on any replica that responded';
    return successors.length > 0 ? `was superseded by ${listText(successors.map(nameOf))}` : unlinked;
  };
  return (
    <Card
      title="Versions"
      description="An arrow leads from a write to a later write whose vector clock covers it. Branches are writes that didn't see each other."
    >
      <Graph history={history} names={names} />
      {history.some(({ status, successors }) => status === 'superseded' && successors.length === 0) && (
        <p className="muted key-small">A superseded write without an arrow {unlinked}.</p>
      )}
      <details className="key-details">
        <summary>Read the graph as text</summary>
        <ul>
          {history.map((node) => (
            <li key={node.id}>
              {node.write === undefined ? 'Known only from clocks, ' : 'The write '}
              <code>{node.ranges.map((range) => rangeText(range, names)).join(', ')}</code>
              {node.write !== undefined && ` (${node.write.preview})`} {fateOf(node)}.
              {node.write !== undefined && ` Its clock is ${clockText(node.write.clock, names)}.`}
            </li>
          ))}
        </ul>
      </details>
      <details className="key-details">
        <summary>How do dots and clocks work?</summary>
        <ul>
          <li>
            A <strong>dot</strong> such as <code>n1:4:2</code> names one write. This one is the second write
            to the key that the replica n1 coordinated in its epoch 4. A replica starts a new epoch whenever
            it may have forgotten earlier writes. If the replica's node is unknown, the dot shows its replica
            ID.
          </li>
          <li>
            A version's <strong>vector clock</strong> lists the writes that its writer had seen, so it doesn't
            include the version's own dot. The entry <code>n1:4:2</code> covers the counters 1 and 2, and the
            compacted entry <code>n1:..4</code> covers everything up to epoch 4.
          </li>
          <li>
            Replicas drop a superseded value and keep only its dot in their clock. A dashed box stands for
            such writes. This page remembers the latest values that it saw, so keep it open while you write
            the key.
          </li>
        </ul>
      </details>
    </Card>
  );
}

function rangeText({ first, last }: DotRange, names: NodeNames): string {
  const start = dotText({ ...last, counter: first }, names);
  return first === last.counter ? start : `${start}–${last.counter}`;
}

function titleOf({ ranges }: HistoryNode, names: NodeNames): string {
  return ranges.length === 1 ? rangeText(ranges[0] as DotRange, names) : plural(ranges.length, 'epoch');
}

function unseenText({ ranges }: HistoryNode): string {
  if (ranges.some(({ first }) => first === compacted)) return 'Compacted writes';
  const count = ranges.reduce((sum, { first, last }) => sum + last.counter - first + 1n, 0n);
  return plural(count, 'earlier write');
}

interface GraphProps {
  readonly history: readonly HistoryNode[];
  readonly names: NodeNames;
}

function Graph({ history, names }: GraphProps): ReactElement {
  const { width, height, boxes, edges } = useMemo(() => layoutOf(history), [history]);
  const current = history.filter(({ status }) => status === 'current').length;
  const label = `A graph of the writes that lead to ${plural(current, 'current version')}. The same facts follow as text.`;
  return (
    <div className="key-graph">
      <ScrollArea label="Version graph">
        <div role="img" aria-label={label} style={{ width, height }}>
          <svg width={width} height={height} aria-hidden="true">
            <marker id="key-arrow" markerWidth="6" markerHeight="6" refX="5" refY="3" orient="auto">
              <polygon points="0,0 6,3 0,6" />
            </marker>
            {edges.map(({ id, path }) => (
              <path key={id} d={path} markerEnd="url(#key-arrow)" />
            ))}
          </svg>
          {boxes.map((box) => (
            <WriteBox key={box.node.id} box={box} names={names} hasSiblings={current > 1} />
          ))}
        </div>
      </ScrollArea>
    </div>
  );
}

interface WriteBoxProps {
  readonly box: Box;
  readonly names: NodeNames;
  readonly hasSiblings: boolean;
}

function WriteBox({ box: { node, x, y }, names, hasSiblings }: WriteBoxProps): ReactElement {
  const { write, status, ranges } = node;
  const coordinator =
    ranges.length === 1 ? names.get(storeOf((ranges[0] as DotRange).last.replica)) : undefined;
  const clock = write === undefined ? 'Known only from clocks' : `saw ${clockText(write.clock, names)}`;
  return (
    <div
      className="key-write"
      data-status={write === undefined ? 'unseen' : status}
      style={{ left: x, top: y, width: boxWidth, height: boxHeight }}
      title={[titleOf(node, names), write?.preview, clock].filter(Boolean).join('\n')}
    >
      <div>
        <i style={{ background: coordinator === undefined ? undefined : nodeColor(coordinator) }} />
        <code>{titleOf(node, names)}</code>
        {status === 'current' && <Badge tone="accent">{hasSiblings ? 'Sibling' : 'Current'}</Badge>}
        {status === 'unavailable' && <Badge tone="warning">Not found</Badge>}
      </div>
      <p>{write?.preview ?? unseenText(node)}</p>
      <small>{write?.clock.length === 0 ? 'saw no other write' : clock}</small>
    </div>
  );
}
