/** Shows how each member sees every other member. A machine's cell combines the views of its shards. */

import type { ReactElement } from 'react';
import type { MemberHealth, PeerView } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { type MachineNode, machineState, reportsOf } from '../../text/machines.ts';
import { Badge } from '../../ui/badge.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card, ScrollArea } from '../../ui/page.tsx';
import { phiText } from './peer-views.ts';

/** A larger matrix shows phi only in tooltips, so that it fits on the screen. */
const detailedMax = 12;

interface MatrixProps {
  readonly regions: readonly (readonly [name: string, members: readonly MachineNode[]])[];
  readonly reports: readonly MemberHealth[];
}

export function Matrix({ regions, reports }: MatrixProps): ReactElement {
  const members = regions.flatMap(([, inRegion]) => inRegion);
  if (members.length < 2) {
    return (
      <Card title="Who sees whom">
        <p className="muted">
          When you add more nodes, this matrix shows which of them can reach each other.
        </p>
      </Card>
    );
  }
  const isDense = members.length > detailedMax;
  return (
    <Card title="Who sees whom" description="Each row shows how one node sees the others.">
      <ScrollArea label="Matrix of failure detector states">
        <table className={`nodes-matrix ${isDense ? 'dense' : ''}`}>
          <thead>
            {regions.length > 1 && (
              <tr className="nodes-regions">
                <th>
                  <span className="visually-hidden">Region</span>
                </th>
                {regions.map(([name, { length }]) => (
                  <th key={name} colSpan={length}>
                    {name}
                  </th>
                ))}
              </tr>
            )}
            <tr>
              <th>
                <span className="visually-hidden">Observer</span>
              </th>
              {members.map(({ id }) => (
                <th key={id} title={id}>
                  {isDense ? <span>{id}</span> : <NodeLink id={id} />}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {members.map((observer) => (
              <Row
                key={observer.id}
                observer={observer.id}
                reports={reportsOf(observer, reports)}
                members={members}
                isDense={isDense}
              />
            ))}
          </tbody>
        </table>
      </ScrollArea>
      <p className="muted nodes-note">
        {isDense ? "A cell's tooltip shows" : 'The number is'} phi, which measures how overdue a heartbeat is.
        At phi 1, the chance that the heartbeat will still arrive is 10%, and at phi 2 it is 1%. By default, a
        node becomes <Badge tone="warning">Suspect</Badge> at 5 and can be declared{' '}
        <Badge tone="danger">Failed</Badge> at 8. Phi stays at 0 for a node that is monitored only through
        gossip.
      </p>
    </Card>
  );
}

interface RowProps {
  readonly observer: string;
  /** The reports of the observer's shards, or its own. */
  readonly reports: readonly MemberHealth[];
  readonly members: readonly MachineNode[];
  readonly isDense: boolean;
}

function Row({ observer, reports, members, isDense }: RowProps): ReactElement {
  const peers = reports.map(({ peers }) => new Map(peers.map((view) => [view.nodeId, view])));
  const viewsOf = (machine: MachineNode): PeerView[] =>
    machine.id === observer
      ? []
      : machine.members.flatMap(({ id }) => peers.flatMap((views) => views.get(id) ?? []));
  return (
    <tr>
      <th scope="row">
        <NodeLink id={observer} />
      </th>
      {reports.some(({ error }) => error === undefined) ? (
        members.map((machine) => cell(observer, machine.id, viewsOf(machine), isDense))
      ) : (
        <td colSpan={members.length} data-tone="neutral" title={reports[0]?.error?.message}>
          No report
        </td>
      )}
    </tr>
  );
}

function cell(observer: string, id: string, views: readonly PeerView[], isDense: boolean): ReactElement {
  if (views.length === 0) return <td key={id} />;
  const seen = machineState(views.map(({ state }) => state));
  const [tone, state] =
    seen === NodeState.UP
      ? ['success', 'Up']
      : seen === NodeState.FAILED
        ? ['danger', 'Failed']
        : ['warning', seen === 'degraded' ? 'Degraded' : 'Suspect'];
  const phi = phiText(Math.max(...views.map((view) => view.phi)));
  return (
    <td key={id} data-tone={tone} title={`${observer} sees ${id} as ${state.toLowerCase()}, with phi ${phi}`}>
      {isDense ? (
        seen !== NodeState.UP && state[0]
      ) : (
        <>
          {phi} <small>{state}</small>
        </>
      )}
    </td>
  );
}
