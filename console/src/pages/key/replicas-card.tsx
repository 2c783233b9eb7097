/** Shows what each replica stores, and reads the key to demonstrate read repair. */

import { useMutation } from '@tanstack/react-query';
import { RefreshCw } from 'lucide-react';
import type { ReactElement } from 'react';
import { keyValue } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { keyMessage } from '../../api/keys.ts';
import { useTopology } from '../../api/queries.ts';
import type { ReplicaView } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { ConsistencyLevel, type ReadReport, type Version } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { plural, sizeText } from '../../text/format.ts';
import { previewOf, timeText } from '../../text/versions.ts';
import { Badge, type Tone } from '../../ui/badge.tsx';
import { Button } from '../../ui/button.tsx';
import { NodeName } from '../../ui/node.tsx';
import { Card } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import { ValueView } from '../../ui/value-view.tsx';
import { clockText, dotText } from './clocks.ts';
import { type Inspection, idOf, type ReplicaStatus, statusOf } from './inspection.ts';

interface ReplicasProps {
  readonly target: LinkedKey;
  readonly inspection: Inspection;
  readonly mayRead: boolean;
  readonly isLinearizable: boolean;
}

export function ReplicasCard({ target, inspection, mayRead, isLinearizable }: ReplicasProps): ReactElement {
  const strength = { case: 'consistency', value: ConsistencyLevel.ALL } as const;
  const read = useMutation({
    mutationFn: () =>
      keyValue.get({ key: keyMessage(target), options: { strength, omitData: true } }, { timeoutMs: 30_000 }),
  });
  return (
    <Card
      title="Replicas"
      description="This view updates every second. It never repairs anything, so you can watch the replicas converge."
      actions={
        mayRead &&
        !isLinearizable && (
          <Button icon={RefreshCw} onClick={() => read.isPending || read.mutate()}>
            Read at ALL
          </Button>
        )
      }
    >
      {read.isPending && <Notice tone="neutral">Waiting for all replicas to respond.</Notice>}
      {read.isError && <Notice tone="danger">The read failed. {failureOf(read.error).message}</Notice>}
      {read.data?.report !== undefined && <Notice tone="accent">{reportText(read.data.report)}</Notice>}
      {!inspection.hasData && (
        <Notice tone="neutral">
          The values are hidden, because{' '}
          {mayRead
            ? 'they are too large to compare here.'
            : "you don't have the read permission on this key."}
        </Notice>
      )}
      <div className="columns key-replicas">
        {inspection.response.replicas.map((view) => (
          <Replica key={view.nodeId} view={view} inspection={inspection} isLinearizable={isLinearizable} />
        ))}
      </div>
    </Card>
  );
}

function reportText({ coordinator, replicasAnswered, replicasAgreed, repairStarted }: ReadReport): string {
  const start = `${coordinator} coordinated the read and compared ${plural(replicasAnswered, 'replica')}.`;
  if (!repairStarted) return `${start} No repair was needed.`;
  return `${start} It found ${replicasAgreed} of them up to date, and started a read repair.`;
}

const statuses: Readonly<Record<ReplicaStatus, { tone: Tone; label: string; note?: string }>> = {
  current: { tone: 'success', label: 'Up to date' },
  stale: { tone: 'warning', label: 'Stale', note: "This replica hasn't received every write yet." },
  missing: {
    tone: 'warning',
    label: 'Missing',
    note: 'This replica has no record, but another replica has one.',
  },
  empty: { tone: 'neutral', label: 'No record', note: 'This replica stores nothing for the key.' },
  corrupt: {
    tone: 'danger',
    label: 'Corrupt',
    note: 'The record failed its checksum, so it is never served.',
  },
  unreachable: {
    tone: 'danger',
    label: 'Unreachable',
    note: "The node didn't respond, so its record is unknown.",
  },
};

interface ReplicaProps extends Pick<ReplicasProps, 'inspection' | 'isLinearizable'> {
  readonly view: ReplicaView;
}

function Replica({ view, inspection, isLinearizable }: ReplicaProps): ReactElement {
  const { response, names, hasData } = inspection;
  const region = useTopology().data?.nodes.find(({ id }) => id === view.nodeId)?.datacenter;
  const status = statusOf(view, response);
  const { tone, label, note } = statuses[status];
  const held = new Set(view.versions.map(idOf));
  const current = new Set(response.merged.map(idOf));
  const isBehind = status === 'stale' || status === 'missing';
  const lacking = isBehind ? response.merged.filter((version) => !held.has(idOf(version))) : [];
  const nameOf = ({ dot }: Version): string => {
    if (dot === undefined) return 'CRDT';
    return isLinearizable ? `Revision ${dot.counter}` : dotText(dot, names);
  };
  return (
    <section className="key-replica" data-tone={tone} aria-label={`Replica ${view.nodeId}`}>
      <header>
        <NodeName id={view.nodeId} />
        {region && <span className="muted key-region">{region}</span>}
        <Badge tone={tone}>{label}</Badge>
      </header>
      {note !== undefined && <p className="muted key-small">{note}</p>}
      {view.versions.map((version) => (
        <div key={idOf(version)} className="key-version">
          <div className="row">
            <code>{nameOf(version)}</code>
            {!current.has(idOf(version)) && <Badge tone="warning">Superseded</Badge>}
          </div>
          {hasData && version.body.case !== 'deleted' ? (
            <ValueView version={version} />
          ) : (
            <p className="key-placeholder">{previewOf(version, false)}</p>
          )}
          <small className="muted">
            Written {timeText(version.writtenAt)}
            {version.expireTime !== undefined && <div>Expiry {timeText(version.expireTime)}</div>}
          </small>
        </div>
      ))}
      {lacking.map((version) => (
        <p key={idOf(version)} className="key-lacking">
          Lacks <code>{nameOf(version)}</code>
        </p>
      ))}
      {view.clock !== undefined && (
        <footer className="muted key-small">
          <span>
            {isLinearizable ? 'Revision ' : 'Has seen '}
            <code>
              {isLinearizable
                ? String(view.clock.entries[0]?.counter ?? 0)
                : clockText(view.clock.entries, names)}
            </code>
          </span>
          <span className="number">{sizeText(view.storedBytes)}</span>
        </footer>
      )}
    </section>
  );
}
