/** Divides a node's file descriptors among its ports, and reports each connection that a port closes because of its limit. */

import { type ConnectionPlan, planConnections, raiseDescriptorLimit } from '../config/descriptor-budget.ts';
import type { NodeContext } from '../context/node-context.ts';
import { grouped } from '../core/failure.ts';
import { ConnectionSlots } from '../env/connection-slots.ts';
import { LogThrottle } from '../observe/log-throttle.ts';

export interface PortSlots {
  readonly client: ConnectionSlots;
  readonly http: ConnectionSlots;
  readonly peer: ConnectionSlots;
  /** Returns how many of the HTTP port's connections may use the API. */
  readonly apiConnectionsMax: () => number;
}

const warningEveryMs = 60_000;

export function portSlots(
  { config, env, log, metrics, layout }: Pick<NodeContext, 'config' | 'env' | 'log' | 'metrics' | 'layout'>,
  descriptorsMax: number = Number.MAX_SAFE_INTEGER,
): PortSlots {
  const { limits, http } = config;
  const wanted = { clients: limits.connectionsMax, api: http.api ? http.connectionsMax : 0 };
  // The plan isn't cached, because the peers' share grows with the cluster.
  const plan = (): ConnectionPlan =>
    planConnections(descriptorsMax, { ...wanted, members: layout.members.length });
  const { clients, api } = plan();
  if (clients < wanted.clients || api < wanted.api) {
    const lowered = `limits.connections_max to ${grouped(clients)}${http.api ? ` and http.connections_max to ${grouped(api)}` : ''}`;
    log.warn(
      { descriptorsMax },
      `this node may open only ${grouped(descriptorsMax)} file descriptors, so it has lowered ${lowered}. ${raiseDescriptorLimit}`,
    );
  }
  const throttle = new LogThrottle(warningEveryMs);
  const slots = (port: 'client' | 'http' | 'peer', connectionsMax: () => number): ConnectionSlots =>
    new ConnectionSlots({
      timers: env.timers,
      connectionsMax,
      onClosed(reason) {
        metrics.connectionsRejected.with(port, reason).add();
        if (reason !== 'too-many' || !throttle.allows(port, env.clock.monotonicMs())) return;
        const isConfigured = port === 'client' && connectionsMax() === wanted.clients;
        const advice = isConfigured
          ? 'Reuse connections, or raise limits.connections_max'
          : raiseDescriptorLimit;
        log.warn(
          { port },
          `a connection was rejected: the ${port} port has reached its limit of ${grouped(connectionsMax())} connections. ${advice}`,
        );
      },
    });
  return {
    client: slots('client', () => plan().clients),
    http: slots('http', () => plan().api + plan().monitoring),
    peer: slots('peer', () => plan().peers),
    apiConnectionsMax: () => plan().api,
  };
}
