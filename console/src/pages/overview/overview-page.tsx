/** Answers the question "Is the cluster healthy?". */

import type { ReactElement } from 'react';
import { useSearchParams } from 'wouter';
import { useHealth, useTopology } from '../../api/queries.ts';
import type { GetClusterHealthResponse, MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState, type Topology } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, listText, plural, sizeText } from '../../text/format.ts';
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
  const health = useHealth();
  return (
    <Page title="Overview">
      <Loaded query={health}>
        {(report) =>
          topology.data === undefined ? (
            <Loaded query={topology}>{() => null}</Loaded>
          ) : (
            <Overview topology={topology.data} health={report} isStale={health.isError || topology.isError} />
          )
        }
      </Loaded>
    </Page>
  );
}

interface OverviewProps {
  readonly topology: Topology;
  readonly health: GetClusterHealthResponse;
  readonly isStale: boolean;
}

function Overview({ topology, health, isStale }: OverviewProps): ReactElement {
  const alarms = alarmsOf(health.members);
  const unreported = health.members.filter(({ error }) => error !== undefined).map(({ nodeId }) => nodeId);
  const points = useTraffic();
  return (
    <>
      <VerdictBanner
        topology={topology}
        observer={health.nodeId}
        alarms={alarms.length}
        unreported={unreported}
        isStale={isStale}
      />
      {alarms.length > 0 && <Alarms alarms={alarms} />}
      <Numbers topology={topology} members={health.members} points={points} />
      <RegionsCard nodes={topology.nodes} members={health.members} />
      <div className="overview-main">
        <RingCard topology={topology} />
        <TrafficCard members={health.members} />
      </div>
    </>
  );
}

function TrafficCard({ members }: { readonly members: readonly MemberHealth[] }): ReactElement {
  const [parameters, setParameters] = useSearchParams();
  const selected = members.find(({ nodeId }) => nodeId === parameters.get('node'))?.nodeId;
  const points = useTraffic(selected);
  useTrafficHistory(members);
  return (
    <Card
      title="Client requests"
      actions={
        <select
          aria-label="Node that received the requests"
          value={selected ?? ''}
          onChange={({ target: { value } }) => setParameters(value === '' ? {} : { node: value })}
        >
          <option value="">All nodes</option>
          {members.map(({ nodeId }) => (
            <option key={nodeId}>{nodeId}</option>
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

interface NumbersProps {
  readonly topology: Topology;
  readonly members: readonly MemberHealth[];
  readonly points: readonly Point[];
}

function Numbers({ topology: { nodes }, members, points }: NumbersProps): ReactElement {
  const { reads = null, writes = null, p99 = null } = points.at(-1) ?? {};
  const total = (of: (member: MemberHealth) => bigint): bigint =>
    members.reduce((sum, member) => sum + of(member), 0n);
  const isPartial = members.filter(({ error }) => error === undefined).length < nodes.length;
  const numbers = [
    ['Nodes up', `${nodes.filter(({ state }) => state === NodeState.UP).length} of ${nodes.length}`],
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
