import { durationMs } from '@bufbuild/protobuf/wkt';
import { type ReactElement, useEffect, useMemo, useRef, useState } from 'react';
import { sentence } from '../../api/failure.ts';
import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { countText, durationText, percentText, sizeText } from '../../text/format.ts';
import { hasShards, type MachineNode, machineHealth, reportsOf } from '../../text/machines.ts';
import { lagsOf, lagText } from '../../text/regions.ts';
import { NodeStateBadge } from '../../ui/node.tsx';
import { NodeLink } from '../../ui/node-link.tsx';
import { Card } from '../../ui/page.tsx';
import { Notice } from '../../ui/states.tsx';
import { type CacheSample, type CacheUsage, cacheUsageOf, withReport } from './cache-usage.ts';

interface DetailsProps {
  readonly node: MachineNode;
  readonly reports: readonly MemberHealth[];
}

export function NodeDetails({ node, reports }: DetailsProps): ReactElement {
  const health = useMemo(() => machineHealth(node, reports), [node, reports]);
  const element = useRef<HTMLDivElement>(null);
  const shownId = useRef(node.id);
  // On a small screen or below a long table, the details would change out of sight.
  useEffect(() => {
    if (shownId.current !== node.id) element.current?.scrollIntoView({ block: 'nearest' });
    shownId.current = node.id;
  }, [node.id]);
  const cache = useCacheUsage(node.id, health);
  const absent = node.members.find(({ state }) => state !== NodeState.UP);
  const problem =
    health?.error?.message ?? (absent === undefined ? '' : `${absent.id} may be down: ${absent.stateReason}`);
  return (
    <div ref={element} className="nodes-details">
      <Card
        title={`${hasShards(node) ? 'Machine' : 'Node'} ${node.id}`}
        actions={<NodeStateBadge state={node.state} />}
      >
        {problem !== '' && (
          <Notice tone={node.state === NodeState.FAILED ? 'danger' : 'warning'}>{sentence(problem)}</Notice>
        )}
        {health?.alarms
          .filter(({ peerId }) => peerId === '')
          .map(({ problem, remedy }) => (
            <Notice key={problem} tone="warning">
              {problem} {remedy}
            </Notice>
          ))}
        {cache?.needsMemory && (
          <Notice tone="neutral">
            The record cache is full, and many reads miss it. More memory would probably make this node
            faster. See <code>memory.budget_bytes</code>.
          </Notice>
        )}
        <dl>
          {factsOf(node, reportsOf(node, reports), health, cache).map(
            ([label, value]) =>
              value !== undefined && (
                <div key={label}>
                  <dt className="muted">{label}</dt>
                  <dd>{typeof value === 'bigint' ? countText(value) : value}</dd>
                </div>
              ),
          )}
        </dl>
        {hasShards(node) && (
          <div className="row">
            <span className="muted">Shards</span>
            {node.members.map(({ id }) => (
              <NodeLink key={id} id={id} />
            ))}
          </div>
        )}
      </Card>
    </div>
  );
}

/** Collects the reports of the selected node, and starts over when another node is selected. */
function useCacheUsage(nodeId: string, health: MemberHealth | undefined): CacheUsage | undefined {
  const [history, setHistory] = useState({ nodeId, samples: [] as readonly CacheSample[] });
  useEffect(() => {
    setHistory((before) => ({
      nodeId,
      samples: withReport(before.nodeId === nodeId ? before.samples : [], health),
    }));
  }, [nodeId, health]);
  return cacheUsageOf(history.nodeId === nodeId ? history.samples : withReport([], health));
}

type Fact = [label: string, value: string | bigint | undefined];

function factsOf(
  node: MachineNode,
  reports: readonly MemberHealth[],
  health: MemberHealth | undefined,
  cache: CacheUsage | undefined,
): Fact[] {
  const { gauges = {}, counters, uptime } = health ?? {};
  const skewMs = node.clockSkew && durationMs(node.clockSkew);
  const delayMs = gauges['event_loop_delay_ms'];
  return [
    ['Client address', node.address],
    ['Peer address', node.peerAddress],
    ['Region', node.datacenter || undefined],
    ...lagsOf(reports.map(({ regionStatus }) => regionStatus)).map(([from, ms]): [string, string] => [
      `Lag behind ${from}`,
      lagText(ms),
    ]),
    ['Weight', String(node.weight)],
    ['Uptime', uptime && durationText(uptime)],
    ['Last heartbeat', node.lastHeartbeatAgo && `${durationText(node.lastHeartbeatAgo)} ago`],
    ['Clock', skewMs ? `${durationText(Math.abs(skewMs))} ${skewMs > 0 ? 'ahead' : 'behind'}` : undefined],
    ['Event loop delay', delayMs === undefined ? undefined : durationText(Number(delayMs))],
    ['Client connections', gauges['client_connections']],
    ...cacheFactsOf(cache),
    ['Reads', counters?.reads],
    ['Writes', counters?.writes],
    ['Failed requests', counters?.errors],
    ['Hints held for others', gauges['hints_pending']],
    ['Hints replayed', counters?.hintsReplayed],
    ['Read repairs', counters?.readRepairs],
    ['Anti-entropy repairs', counters?.antiEntropyRepairs],
    ['Certificate days left', gauges['certificate_days_left']],
  ];
}

function cacheFactsOf(cache: CacheUsage | undefined): Fact[] {
  if (cache === undefined) return [];
  const { bytes, limitBytes, hitRate } = cache;
  if (limitBytes === 0) return [['Record cache', 'Off']];
  return [
    ['Record cache', `${sizeText(bytes)} of ${sizeText(limitBytes)}`],
    ['Cache hit rate', hitRate === undefined ? '–' : percentText(hitRate)],
  ];
}
