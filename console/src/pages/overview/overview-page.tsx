/** Answers the question "Is the cluster healthy?". */

import type { ReactElement } from 'react';
import { useSearchParams } from 'wouter';
import { warningsIn } from '../../../../src/core/warning.ts';
import { useHealth, useMachines } from '../../api/cluster-status.ts';
import { useTopology } from '../../api/queries.ts';
import type { GetClusterHealthResponse, MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState, type Topology } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, listText, plural, sizeText } from '../../text/format.ts';
import { hasShards, type MachineNode, machineIdOf, shortNames } from '../../text/machines.ts';
import { Card, Page } from '../../ui/page.tsx';
import { Loaded } from '../../ui/states.tsx';
import { alarmsOf, type ClusterAlarm } from './alarms.ts';
import { Chart, type ChartSpec } from './chart.tsx';
import './overview.css';
import { RegionsCard } from './regions-card.tsx';
import { RingCard } from './ring-card.tsx';
import type { Point } from './traffic.ts';
import { useTraffic, useTrafficHistory } from './use-traffic.ts';
import { VerdictBanner } from './verdict-banner.tsx';

const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });
const rateText = (rate: number): string => `${compact.format(rate)}/s`;
const latencyText = (ms: number): string =>
  ms < 1000 ? `${compact.format(ms)} ms` : `${compact.format(ms / 1000)} s`;

const charts: readonly ChartSpec[] = [
  {
    title: 'Throughput',
    height: 128,
    format: rateText,
    lines: [
      { field: 'reads', label: 'Reads', color: 'var(--accent)' },
      { field: 'writes', label: 'Writes', color: 'var(--text-muted)' },
    ],
  },
  {
    title: 'Latency',
    height: 128,
    format: latencyText,
    lines: [
      { field: 'p50', label: 'p50', color: 'var(--text-muted)' },
      { field: 'p99', label: 'p99', color: 'var(--accent)' },
    ],
  },
  {
    title: 'Errors',
    height: 70,
    format: rateText,
    lines: [{ field: 'errors', label: 'Failed requests', color: 'var(--danger)' }],
  },
];

export function OverviewPage(): ReactElement {
  const topology = useTopology();
  const machines = useMachines();
  const health = useHealth();
  return (
    <Page title="Overview">
      <Loaded query={health}>
        {(report) =>
          topology.data === undefined || machines === undefined ? (
            <Loaded query={topology}>{() => null}</Loaded>
          ) : (
            <Overview
              topology={topology.data}
              machines={machines}
              health={report}
              isStale={health.isError || topology.isError}
            />
          )
        }
      </Loaded>
    </Page>
  );
}

interface OverviewProps {
  readonly topology: Topology;
  readonly machines: readonly MachineNode[];
  readonly health: GetClusterHealthResponse;
  readonly isStale: boolean;
}

function Overview({ topology, machines, health, isStale }: OverviewProps): ReactElement {
  // A machine that is down as a whole gets the alarms of only its first shard.
  const repeated = machines.flatMap(({ state, members }) =>
    state === NodeState.FAILED ? members.slice(1) : [],
  );
  const reports = health.members.map((report) => ({
    ...report,
    alarms: report.alarms.filter(({ peerId }) => !repeated.some(({ id }) => id === peerId)),
  }));
  const alarms = alarmsOf(reports).map((alarm) => ({
    ...alarm,
    reporters: shortNames(alarm.reporters, machines),
  }));
  const unreported = health.members.filter(({ error }) => error !== undefined).map(({ nodeId }) => nodeId);
  const points = useTraffic();
  return (
    <>
      <VerdictBanner
        topology={topology}
        machines={machines}
        observer={machineIdOf(health.nodeId, machines)}
        alarms={alarms.length}
        unreported={unreported}
        isStale={isStale}
      />
      {alarms.length > 0 && <Alarms alarms={alarms} />}
      <Warnings members={health.members} />
      <Numbers machines={machines} members={health.members} points={points} />
      <RegionsCard nodes={machines} members={health.members} />
      <div className="overview-main">
        <RingCard machines={machines} />
        <TrafficCard machines={machines} members={health.members} />
      </div>
    </>
  );
}

function TrafficCard({ machines, members }: Omit<NumbersProps, 'points'>): ReactElement {
  const [parameters, setParameters] = useSearchParams();
  const selected = machines.find(({ id }) => id === parameters.get('node'));
  const points = useTraffic(selected);
  useTrafficHistory(members);
  return (
    <Card
      title="Client requests"
      actions={
        <select
          aria-label="Node that received the requests"
          value={selected?.id ?? ''}
          onChange={({ target: { value } }) => setParameters(value === '' ? {} : { node: value })}
        >
          <option value="">All {machines.some(hasShards) ? 'machines' : 'nodes'}</option>
          {machines.map(({ id }) => (
            <option key={id}>{id}</option>
          ))}
        </select>
      }
    >
      {charts.map((spec) => (
        <Chart key={spec.title} spec={spec} points={points} />
      ))}
    </Card>
  );
}

function Alarms({ alarms }: { readonly alarms: readonly ClusterAlarm[] }): ReactElement {
  return (
    <Card title="Alarms">
      <ul className="overview-alarms">
        {alarms.map(({ id, problem, remedy, reporters }) => (
          <li key={id}>
            <strong>{problem}</strong>
            <p>{remedy}</p>
            <small className="muted">
              Reported by {reporters.length > 5 ? plural(reporters.length, 'node') : listText(reporters)}
            </small>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Warnings({ members }: { readonly members: readonly MemberHealth[] }): ReactElement | null {
  const warnings = warningsIn(members);
  if (warnings.length === 0) return null;
  return (
    <Card title="Warnings">
      <ul className="overview-alarms">
        {warnings.map(({ problem, remedy }) => (
          <li key={problem}>
            <strong>{problem}</strong>
            <p>{remedy}</p>
          </li>
        ))}
      </ul>
    </Card>
  );
}

interface NumbersProps {
  readonly machines: readonly MachineNode[];
  readonly members: readonly MemberHealth[];
  readonly points: readonly Point[];
}

function Numbers({ machines, members, points }: NumbersProps): ReactElement {
  const { reads = null, writes = null, p99 = null } = points.at(-1) ?? {};
  const total = (of: (member: MemberHealth) => bigint): bigint =>
    members.reduce((sum, member) => sum + of(member), 0n);
  const isPartial =
    members.filter(({ error }) => error === undefined).length <
    machines.flatMap((machine) => machine.members).length;
  const up = machines.filter(({ state }) => state === NodeState.UP).length;
  const numbers = [
    [machines.some(hasShards) ? 'Machines up' : 'Nodes up', `${up} of ${machines.length}`],
    ['Requests per second', reads === null || writes === null ? '–' : countText(reads + writes)],
    ['p99 latency', p99 === null ? '–' : latencyText(p99)],
    [
      isPartial ? 'Data on reporting nodes' : 'Data on all nodes',
      sizeText(total(({ dataBytes }) => dataBytes)),
    ],
    ['Pending hints', countText(total(({ gauges }) => gauges['hints_pending'] ?? 0n))],
  ];
  return (
    <dl className="card overview-numbers">
      {numbers.map(([label, value]) => (
        <div key={label}>
          <dt className="muted">{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
