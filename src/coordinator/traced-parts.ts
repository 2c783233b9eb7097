/** Wrappers that add spans to the coordinator's dependencies. A sampled operation runs the usual code with these wrappers. */

import type { NodeId } from '../core/identity.ts';
import { endAfter, type Span, traceDiskWrite } from '../observe/tracing/span.ts';
import type { HintedWrites } from './hinted-write.ts';
import { PeerReplica } from './peer-replica.ts';
import type { CoordinatingReplica, CoordinatorParts, FailedCall, ReplicaClient } from './replica-client.ts';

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
      span.end(reason?.replaceAll('-', '_').toUpperCase());
      done(response);
    };
  };
  return {
    node: client.node,
    read: (key, digestOnly, timeoutMs, done, placedBy) =>
      client.read(key, digestOnly, timeoutMs, timed('replica/read', done), placedBy),
    merge: (key, record, options, timeoutMs, done, placedBy) => {
      const name = options.origin === 'write' ? 'replica/write' : 'replica/repair';
      client.merge(key, record, options, timeoutMs, timed(name, done), placedBy);
    },
    find: (key, requestId, timeoutMs, done, placedBy) =>
      client.find(key, requestId, timeoutMs, timed('replica/find', done), placedBy),
    keepHint: (...call) => client.keepHint(...call),
    forward: (...call) => client.forward(...call),
  };
}

export function tracedReplica(replica: CoordinatingReplica, span: Span): CoordinatingReplica {
  return {
    corruptionOf: (recordKey) => replica.corruptionOf(recordKey),
    prepare: () => replica.prepare(),
    coordinate: (key, intent, options) => {
      const queued = replica.coordinate(key, intent, options);
      traceDiskWrite(span, queued.stored, options.sync);
      return queued;
    },
  };
}

export function tracedHints(hints: HintedWrites, span: Span): HintedWrites {
  return {
    markOf: (node) => hints.markOf(node),
    write: (...call) => endAfter(span.child('store hints'), hints.write(...call)),
    missed: (target, ...call) => {
      // The span has no duration, because the hint is stored in the background.
      span.child('hint', { attributes: { 'kindred.peer': target } }).end();
      hints.missed(target, ...call);
    },
  };
}

export function tracedMetrics(metrics: CoordinatorParts['metrics'], span: Span): CoordinatorParts['metrics'] {
  const { readRepairs, sharedReads } = metrics;
  const add = (): void => {
    span.child('hedge').end();
    metrics.hedgedReads.add();
  };
  return { readRepairs, sharedReads, hedgedReads: { add } };
}
