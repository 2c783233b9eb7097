/** Replica clients that record each call as a span. */

import { reportedReason } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type { Span } from '../observe/tracing/span.ts';
import { PeerReplica } from './peer-replica.ts';
import type { FailedCall, ReplicaClient } from './replica-client.ts';

type ClientOf = (node: NodeId) => ReplicaClient;

export function tracedClients(clientOf: ClientOf, span: Span): ClientOf {
  return (node) => {
    const client = clientOf(node);
    return client instanceof PeerReplica ? client.traced(span) : tracedLocal(client, span);
  };
}

function tracedLocal(client: ReplicaClient, parent: Span): ReplicaClient {
  const timed = <Response extends { readonly kind: string }>(
    name: string,
    done: (response: Response) => void,
  ): typeof done => {
    const span = parent.child(name);
    return (response) => {
      const { reason } = response as Partial<FailedCall>;
      span.end(reason && reportedReason(reason).replaceAll('-', '_').toUpperCase());
      done(response);
    };
  };
  return {
    node: client.node,
    read: (key, digestOnly, timeoutMs, done, ...rest) =>
      client.read(key, digestOnly, timeoutMs, timed('replica/read', done), ...rest),
    merge: (key, record, options, timeoutMs, done, mapVersion) => {
      const name = options.origin === 'write' ? 'replica/write' : 'replica/repair';
      client.merge(key, record, options, timeoutMs, timed(name, done), mapVersion);
    },
    find: (key, requestId, timeoutMs, done, mapVersion) =>
      client.find(key, requestId, timeoutMs, timed('replica/find', done), mapVersion),
    keepHint: (...call) => client.keepHint(...call),
    forward: (...call) => client.forward(...call),
  };
}
