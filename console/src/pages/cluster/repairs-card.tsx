/** This card covers the node that serves the console, or its whole machine if it is a shard. */

import { timestampDate } from '@bufbuild/protobuf/wkt';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { Wrench } from 'lucide-react';
import { type ReactElement, useState } from 'react';
import { operations } from '../../api/clients.ts';
import { useHealth, useMachines } from '../../api/cluster-status.ts';
import { sentence } from '../../api/failure.ts';
import { timeoutMs, useBuckets } from '../../api/queries.ts';
import { program } from '../../api/root.ts';
import { usePermissions } from '../../api/session.ts';
import { type LongRunning, LongRunning_State } from '../../gen/kindred/v1/operation_pb.ts';
import { countText, percentText, plural } from '../../text/format.ts';
import { machineIdOf } from '../../text/machines.ts';
import { Badge } from '../../ui/badge.tsx';
import { Button } from '../../ui/button.tsx';
import { ActionDialog } from '../../ui/dialog.tsx';
import { Field } from '../../ui/field.tsx';
import { Meter } from '../../ui/meter.tsx';
import { Card } from '../../ui/page.tsx';
import { Empty, Loaded } from '../../ui/states.tsx';
import { change } from './change.ts';

const shownMax = 5;
const isRunning = ({ state }: LongRunning): boolean => state === LongRunning_State.RUNNING;

export function RepairsCard(): ReactElement {
  const serving = useHealth().data?.nodeId;
  const machines = useMachines();
  const id = serving === undefined || machines === undefined ? undefined : machineIdOf(serving, machines);
  const headers: Record<string, string> = id === undefined ? {} : { 'kindred-node': id };
  const repairs = useQuery({
    queryKey: ['operations', 'repairs', id],
    placeholderData: keepPreviousData,
    queryFn: async ({ signal }) =>
      (await operations.listOperations({}, { signal, timeoutMs, headers })).operations.filter(
        ({ kind }) => kind === 'repair',
      ),
    refetchInterval: ({ state }) => (state.data?.some(isRunning) ? 500 : 3000),
  });
  const node = id ?? 'this node';
  const { may } = usePermissions();
  const names = ['*', ...(useBuckets().data ?? []).map(({ name }) => name)];
  const scopes = names.filter((name) => may('operate', name));
  const [isStarting, setIsStarting] = useState(false);
  const [canceling, setCanceling] = useState<string>();
  return (
    <Card
      title="Repairs"
      description={`Sync the keys on ${node} with their other replicas.`}
      actions={
        scopes.length > 0 ? (
          <Button disabled={repairs.data?.some(isRunning)} onClick={() => setIsStarting(true)}>
            Start a repair
          </Button>
        ) : undefined
      }
    >
      <Loaded query={repairs}>
        {(list) =>
          list.length === 0 ? (
            <Empty icon={Wrench} title="No recent repairs">
              Anti-entropy normally keeps the replicas in sync. Start a repair if you don't want to wait for
              it.
            </Empty>
          ) : (
            <ul className="cluster-repairs">
              {list.slice(0, shownMax).map((repair) => (
                <Repair
                  key={repair.id}
                  repair={repair}
                  onCancel={may('operate') ? setCanceling : undefined}
                />
              ))}
            </ul>
          )
        }
      </Loaded>
      {isStarting && (
        <StartDialog node={node} headers={headers} scopes={scopes} onClose={() => setIsStarting(false)} />
      )}
      {canceling !== undefined && (
        <ActionDialog
          title="Stop the repair?"
          action="Stop the repair"
          destructive
          run={() => change((options) => operations.cancelOperation({ id: canceling }, options))}
          onClose={() => setCanceling(undefined)}
        >
          <p>The keys that were already repaired stay repaired.</p>
        </ActionDialog>
      )}
    </Card>
  );
}

interface RepairProps {
  readonly repair: LongRunning;
  readonly onCancel: ((id: string) => void) | undefined;
}

function Repair({ repair, onCancel }: RepairProps): ReactElement {
  const { id, dryRun, bucket, nodeId, startedAt, progress, counters, error, detail } = repair;
  const count = (name: string): bigint => counters[name] ?? 0n;
  const results = [
    `${plural(count('partitions_compared'), 'partition')} compared`,
    `${plural(count('keys_differing'), 'key')} differed`,
    ...(dryRun ? [] : [`${countText(count('keys_repaired'))} repaired`]),
    ...(count('keys_left') > 0n ? [`${countText(count('keys_left'))} left`] : []),
  ];
  const note = error?.message ?? (isRunning(repair) || count('peers_skipped') > 0n ? detail : '');
  return (
    <li>
      <div className="row">
        <strong>
          {dryRun ? 'Dry run' : 'Repair'} of {bucket || 'all buckets'} on {nodeId}
        </strong>
        <Outcome repair={repair} />
        <span className="muted">{startedAt && timestampDate(startedAt).toLocaleTimeString()}</span>
      </div>
      {isRunning(repair) && (
        <div className="row">
          <Meter fraction={progress}>{percentText(progress)}</Meter>
          {onCancel !== undefined && (
            <Button small onClick={() => onCancel(id)}>
              Stop
            </Button>
          )}
        </div>
      )}
      <p className="muted">
        {results.join(', ')}. {note !== '' && sentence(note)}
      </p>
    </li>
  );
}

function Outcome({ repair: { state, counters } }: { readonly repair: LongRunning }): ReactElement {
  if (state === LongRunning_State.RUNNING) return <Badge tone="accent">Running</Badge>;
  if (state === LongRunning_State.CANCELLED) return <Badge>Stopped</Badge>;
  if (state !== LongRunning_State.DONE) return <Badge tone="danger">Failed</Badge>;
  const isPartial = (counters['peers_skipped'] ?? 0n) + (counters['keys_left'] ?? 0n) > 0n;
  return isPartial ? <Badge tone="warning">Incomplete</Badge> : <Badge tone="success">Done</Badge>;
}

interface StartProps {
  readonly node: string;
  /** Names `node` in the request, because another connection may reach another node. */
  readonly headers: Record<string, string>;
  /** The buckets that the user may repair. `*` stands for all buckets. */
  readonly scopes: readonly string[];
  onClose(): void;
}

function StartDialog({ node, headers, scopes, onClose }: StartProps): ReactElement {
  const [scope, setScope] = useState(scopes[0] ?? '*');
  const [dryRun, setDryRun] = useState(false);
  const bucket = scope === '*' ? '' : scope;
  return (
    <ActionDialog
      title={`Repair ${node}`}
      action="Start"
      run={() => change((options) => operations.startRepair({ bucket, dryRun }, { ...options, headers }))}
      onClose={onClose}
    >
      <p>
        The repair covers only the keys that {node} stores. To repair every node, run{' '}
        <code>{program} repair</code>.
      </p>
      <Field label="Bucket">
        <select value={scope} onChange={({ target }) => setScope(target.value)}>
          {scopes.map((name) => (
            <option key={name} value={name}>
              {name === '*' ? 'All buckets' : name}
            </option>
          ))}
        </select>
      </Field>
      <label className="cluster-check">
        <input type="checkbox" checked={dryRun} onChange={({ target }) => setDryRun(target.checked)} />
        Dry run: count the differences without repairing them
      </label>
    </ActionDialog>
  );
}
