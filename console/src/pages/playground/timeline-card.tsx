import {
  ArrowRightLeft,
  Boxes,
  CircleCheck,
  CircleHelp,
  CircleX,
  GitBranch,
  History,
  Inbox,
  type LucideIcon,
  MousePointer2,
  Send,
  TriangleAlert,
  Wrench,
} from 'lucide-react';
import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { sentence } from '../../api/failure.ts';
import { keyLink } from '../../shell/links.ts';
import { clockText } from '../../text/format.ts';
import type { Tone } from '../../ui/badge.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { Empty } from '../../ui/states.tsx';
import type { TimelineEvent } from './control.ts';

type Look = readonly [icon: LucideIcon, tone: Tone, explanation: string];

const yours = (explanation: string): Look => [MousePointer2, 'neutral', explanation];

const looks: Readonly<Record<TimelineEvent['kind'], Look>> = {
  kill: yours('The process ends at once, as it would in a crash.'),
  stop: yours('The node finishes its requests and closes its connections.'),
  start: yours('The node opens its data directory and reconnects to its peers.'),
  pause: yours('The process is frozen, so its peers can detect the problem only from its silence.'),
  slow: yours('The other replicas make each write durable, so requests do not wait for this disk.'),
  resume: yours('The node continues at full speed, and refutes any report of its failure.'),
  cut: yours('No traffic passes between the two sides, but clients can reach both.'),
  heal: yours('The nodes reconnect and exchange the writes that they missed.'),
  delay: yours('Requests at local levels do not wait for this round trip.'),
  add: yours('A new process starts and takes over a share of the partitions.'),
  remove: yours('The remaining nodes take over its partitions.'),
  replace: yours('A new node takes over exactly its partitions.'),
  load: yours('The load reads and rewrites the keys under playground/load/.'),
  conflict: yours('Both writes have the same context, so neither replaces the other.'),
  suspect: [CircleHelp, 'warning', 'Heartbeats have stopped, so other nodes are asked to probe it.'],
  failed: [CircleX, 'danger', 'No probe got through, so requests skip this node.'],
  up: [CircleCheck, 'success', 'It responds to heartbeats, so it receives requests.'],
  hints: [Inbox, 'accent', 'A hint is a write that is kept for a replica that cannot be reached.'],
  handoff: [Send, 'success', 'Hinted handoff delivers the writes that the replica missed.'],
  'read-repair': [
    Wrench,
    'accent',
    'A read found a replica that was out of date, and sent it the latest version.',
  ],
  'anti-entropy': [
    ArrowRightLeft,
    'accent',
    'Replicas compare Merkle trees in the background and exchange what differs.',
  ],
  siblings: [GitBranch, 'warning', 'Kindred keeps all concurrent versions until a client merges them.'],
  'caught-up': [
    CircleCheck,
    'success',
    'Anti-entropy has proven that each region has the quorum writes from before the cut ended.',
  ],
  membership: [Boxes, 'accent', 'Membership changes in phases, so that requests never have to stop.'],
  rebalanced: [Boxes, 'success', 'Each key is on the replicas that the current cluster map assigns to it.'],
  exit: [TriangleAlert, 'danger', 'Its last log lines in the terminal may show why.'],
  error: [TriangleAlert, 'danger', 'The action did not finish. The terminal has the details.'],
};

export function linkTo(page: 'key' | 'conflicts', key: string): string {
  return keyLink(page, { bucket: 'default', key: new TextEncoder().encode(key) });
}

export function TimelineCard({ events }: { readonly events: readonly TimelineEvent[] }): ReactElement {
  return (
    <Card title="Timeline" description="What you did and what the nodes reported, newest first.">
      {events.length === 0 ? (
        <Empty icon={History} title="Nothing has happened yet">
          Start an experiment, or kill a node and watch how the others react.
        </Empty>
      ) : (
        <ScrollArea label="Events">
          <ol className="playground-events">
            {events.toReversed().map((event, index, all) => (
              <EventItem key={event.id} event={event} isRepeated={all[index - 1]?.kind === event.kind} />
            ))}
          </ol>
        </ScrollArea>
      )}
      <p className="visually-hidden" role="status">
        {/* Counts change twice a second, which is too often to announce. */}
        {events.findLast(({ text }) => !/ \d+ /.test(text))?.text}
      </p>
    </Card>
  );
}

function EventItem({
  event,
  isRepeated,
}: {
  readonly event: TimelineEvent;
  readonly isRepeated: boolean;
}): ReactElement {
  const [Icon, tone, explanation] = looks[event.kind];
  const { key } = event;
  return (
    <li data-tone={tone} data-kind={event.kind}>
      <Icon aria-hidden size={14} />
      <strong>{event.kind === 'error' ? sentence(event.text) : event.text}</strong>
      <time className="muted" dateTime={new Date(event.atMs).toISOString()}>
        {clockText(event.atMs)}
      </time>
      {!isRepeated && <p className="muted">{explanation}</p>}
      {key !== undefined && (
        <p className="row">
          <Link href={linkTo('key', key)}>{key}</Link>
          {event.kind === 'siblings' && <Link href={linkTo('conflicts', key)}>Merge</Link>}
        </p>
      )}
    </li>
  );
}
