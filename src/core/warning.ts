/**
 * A warning names a risk in a cluster that works. Unlike an alarm, it affects neither readiness nor the exit code of `kindred status`,
 * so it never blocks a rolling restart. Nodes report each warning as a gauge, which the CLI and the console turn into text.
 */

import type { Alarm } from './alarm.ts';

export interface Warning {
  /** Appears in gauges, metrics and JSON output, so it must not change. docs/reference/monitoring.md explains each kind. */
  readonly kind: 'single-replica';
  /** The bucket that the warning concerns. */
  readonly subject: string;
}

export type ExplainedWarning = Warning & Advice;

type Advice = Pick<Alarm, 'problem' | 'remedy'>;

const advice: Record<Warning['kind'], (subject: string) => Advice> = {
  'single-replica': (bucket) => ({
    problem: `The linearizable bucket ${bucket} has only one replica, so one lost disk loses some of its keys.`,
    remedy:
      'Create a bucket with --replication 3, and move the keys and clients to it. In a cluster with regions, you can add copies instead.',
  }),
};

export function warningGauges(warnings: readonly Warning[]): Record<string, number> {
  return Object.fromEntries(warnings.map(({ kind, subject }) => [`warning:${kind}:${subject}`, 1]));
}

/** Returns each warning in the nodes' gauges once, sorted. Skips the kinds that only a later release knows. */
export function warningsIn(nodes: readonly { readonly gauges: object }[]): ExplainedWarning[] {
  const names = new Set(nodes.flatMap(({ gauges }) => Object.keys(gauges)));
  return [...names].sort().flatMap((name) => {
    const [, kind = '', subject = ''] = /^warning:([^:]+):(.+)$/.exec(name) ?? [];
    return isKnown(kind) ? { kind, subject, ...advice[kind](subject) } : [];
  });
}

function isKnown(kind: string): kind is Warning['kind'] {
  return Object.hasOwn(advice, kind);
}
