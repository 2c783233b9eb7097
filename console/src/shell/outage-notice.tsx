import type { ReactElement } from 'react';
import { useLocation } from 'wouter';
import { useSearch } from 'wouter/use-browser-location';
import { useTopology } from '../api/queries.ts';
import { isOutage } from '../api/query-client.ts';
import { type Node, NodeState } from '../gen/kindred/v1/topology_pb.ts';
import { Notice } from '../ui/states.tsx';
import { playground } from './pages.ts';

const linksMax = 12;

/** Reports that the serving node doesn't respond, dims the page that follows, and links to the same view on the other nodes. */
export function OutageNotice(): ReactElement | undefined {
  // A node needs no peer to report the topology, so a failure concerns the serving node itself.
  const { data: topology, dataUpdatedAt, error } = useTopology();
  const [path] = useLocation();
  const search = useSearch();
  // The Playground gets its state from kindred dev, and keeps working without any node.
  if (!isOutage(error) || topology === undefined || path === playground.path) return undefined;
  // Only the responding node has no reason for its state.
  const serving = topology.nodes.find(({ stateReason }) => stateReason === '');
  // The shards of a machine share one URL, and their IDs consist of the machine's and a number.
  const nameOf = ({ id, consoleUrl }: Node): string =>
    consoleUrl !== undefined &&
    topology.nodes.some((node) => node.id !== id && node.consoleUrl === consoleUrl)
      ? id.replace(/-\d+$/, '')
      : id;
  const usable = topology.nodes.filter(
    ({ state, consoleUrl }) =>
      state === NodeState.UP && consoleUrl !== undefined && consoleUrl !== serving?.consoleUrl,
  );
  const others = [...new Map(usable.map((node) => [node.consoleUrl, node])).values()].slice(0, linksMax);
  return (
    <div className="stale-notice outage-notice">
      <Notice tone="danger">
        <strong>
          The node that serves this console{serving && ` (${nameOf(serving)})`} is not responding.
        </strong>{' '}
        It last responded at {new Date(dataUpdatedAt).toLocaleTimeString()}, so this page may be out of date.
        {others.length > 0 && (
          <p className="row">
            Open this page on another node:
            {others.map((node) => (
              <a key={node.id} href={`${node.consoleUrl}${path.slice(1)}${search}`}>
                {nameOf(node)}
              </a>
            ))}
          </p>
        )}
      </Notice>
    </div>
  );
}
