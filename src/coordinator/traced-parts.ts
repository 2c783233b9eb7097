/** Wrappers that add spans to the coordinator's dependencies. A sampled operation runs the usual code with these wrappers. */

import { endAfter, type Span, traceDiskWrite } from '../observe/tracing/span.ts';
import type { HintedWrites } from './hinted-write.ts';
import type { CoordinatingReplica, CoordinatorParts } from './replica-client.ts';

export function tracedReplica(replica: CoordinatingReplica, span: Span): CoordinatingReplica {
  return {
    corruptionOf: (recordKey) => replica.corruptionOf(recordKey),
    mayBeRetry: (...call) => replica.mayBeRetry(...call),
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
