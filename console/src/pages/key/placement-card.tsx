import { useQuery } from '@tanstack/react-query';
import type { ReactElement } from 'react';
import { topology } from '../../api/clients.ts';
import { keyMessage } from '../../api/keys.ts';
import { timeoutMs, usePlacement } from '../../api/queries.ts';
import {
  type GetPlacementResponse,
  type LocateResponse,
  NodeState,
} from '../../gen/kindred/v1/topology_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';
import { countText, listText } from '../../text/format.ts';
import { NodeName, NodeStateBadge } from '../../ui/node.tsx';
import { Card } from '../../ui/page.tsx';
import { Ring } from '../../ui/ring.tsx';
import { partitionOf } from '../../ui/ring-slices.ts';
import { Loaded } from '../../ui/states.tsx';

export function PlacementCard({ target }: { readonly target: LinkedKey }): ReactElement {
  const placement = usePlacement(target.bucket);
  const location = useQuery({
    queryKey: ['location', keyLink('key', target)],
    queryFn: ({ signal }) => topology.locate({ key: keyMessage(target) }, { signal, timeoutMs }),
    refetchInterval: 2000,
  });
  const subject = target.group === undefined ? 'key' : 'group';
  return (
    <Card
      title="Position on the ring"
      description={`The ${subject}'s hash selects a partition, which determines the replicas.`}
    >
      <Loaded query={location}>
        {(located) => (
          <Loaded query={placement}>{(table) => <Position location={located} table={table} />}</Loaded>
        )}
      </Loaded>
    </Card>
  );
}

interface PositionProps {
  readonly location: LocateResponse;
  readonly table: GetPlacementResponse;
}

function Position({ location: { token, replicas }, table }: PositionProps): ReactElement {
  const partition = partitionOf(table, token);
  const homes = replicas.filter(({ home }) => home);
  const fallbacks = replicas.filter(({ home }) => !home).map(({ nodeId }) => nodeId);
  const failed = replicas.filter(({ state }) => state === NodeState.FAILED).map(({ nodeId }) => nodeId);
  const label = `The key is in partition ${partition}, which is stored on ${listText(homes.map(({ nodeId }) => nodeId))}.`;
  return (
    <div className="key-position">
      <Ring placement={table} token={token} dimmed={failed} label={label}>
        <small className="muted">Partition</small>
        <strong>{partition}</strong>
        <small className="muted">of {countText(2 ** table.partitionBits)}</small>
      </Ring>
      <dl>
        <dt>Hash</dt>
        <dd className="mono">{token}</dd>
        <dt>Replicas in preference order</dt>
        {homes.map(({ nodeId, state, region }) => (
          <dd key={nodeId} className="row">
            <NodeName id={nodeId} />
            {region !== undefined && <span className="muted">{region}</span>}
            {state !== NodeState.UP && <NodeStateBadge state={state} />}
          </dd>
        ))}
        {fallbacks.length > 0 && (
          <>
            <dt>Fallback nodes for hints</dt>
            <dd>
              {listText(
                fallbacks.length > 4 ? [...fallbacks.slice(0, 3), `${fallbacks.length - 3} more`] : fallbacks,
              )}
            </dd>
          </>
        )}
      </dl>
    </div>
  );
}
