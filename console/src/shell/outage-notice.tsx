import type { ReactElement } from 'react';
import { useLocation } from 'wouter';
import { useSearch } from 'wouter/use-browser-location';
import { useTopology } from '../api/queries.ts';
import { isOutage } from '../api/query-client.ts';
import { NodeState } from '../gen/kindred/v1/topology_pb.ts';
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
  const others = topology.nodes
    .filter((node) => node !== serving && node.state === NodeState.UP && node.consoleUrl !== undefined)
    .slice(0, linksMax);
  return (
    <div className="stale-notice outage-notice">
      <Notice tone="danger">
        <strong>The node that serves this console{serving && ` (${serving.id})`} is not responding.</strong>{' '}
        It last responded at {new Date(dataUpdatedAt).toLocaleTimeString()}, so this page may be out of date.
        {others.length > 0 && (
          <p className="row">
            Open this page on another node:
            {others.map(({ id, consoleUrl }) => (
              <a key={id} href={`${consoleUrl}${path.slice(1)}${search}`}>
                {id}
              </a>
            ))}
          </p>
        )}
      </Notice>
    </div>
  );
}
