/** Creates a server for the calls of other members. */

import type { NodeId } from '../core/identity.ts';
import { PeerServer } from '../peer-link/peer-server.ts';
import type { PeerServerDependencies, PeerServerOptions } from '../peer-link/served-calls.ts';
import { EngineError } from '../storage/engine.ts';
import type { PeersDependencies } from './peers-dependencies.ts';

type ServerHooks = Pick<
  Required<PeerServerDependencies>,
  'handlers' | 'diskDelayMs' | 'notServing' | 'admit' | 'checkStore' | 'responding' | 'onHandshake'
>;

export function memberServer(
  deps: PeersDependencies,
  hooks: ServerHooks,
  options: PeerServerOptions,
): PeerServer {
  const { env, arrivedMs, clock, clusterTime, hello, layout, log, onMismatch } = deps;
  const dependencies: Required<PeerServerDependencies> = {
    ...hooks,
    env,
    arrivedMs,
    clock,
    clusterTime,
    hello,
    layout,
    onMismatch,
    isMember: (id) => layout.isMember(id),
    storageFailure: (error) => (error instanceof EngineError ? error.code : undefined),
    onUnexpected: (error) => log.error({ error }, 'a peer call failed unexpectedly'),
    onNewerMap: (node) => deps.onNewerMap(node as NodeId),
    wanTrafficOf: (node) => deps.wanTrafficOf?.(node),
    onRejected: ({ node, reason }) => log.error({ peer: node }, `rejected ${node || 'a caller'}: ${reason}`),
    onMalformed: ({ node, message }) =>
      log.error({ peer: node }, `disconnected ${node ?? 'a caller'}: ${message}`),
  };
  return new PeerServer(dependencies, options);
}
