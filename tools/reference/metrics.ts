/** Generates the tables of docs/reference/metrics.md from the metrics that a node registers. */

import { readFileSync } from 'node:fs';
import type { Declaration, Reading } from '../../src/observe/instruments.ts';
import { Metrics } from '../../src/observe/metrics.ts';
import { table } from './markdown.ts';

/** The sections of the page. A metric belongs to the first section whose pattern matches its name. */
const sections: Readonly<Record<string, RegExp>> = {
  'Node health': /^kindred_(ready|cluster_healthy|warning|event_loop|memory|queue|shed|log)/,
  Requests:
    /^kindred_(request|siblings|many|value|read|hedged|shared|hottest|write|replayed|late|watch|scanned)/,
  Storage: /^kindred_(disk|slow_disk|table|wal|record|digest|damaged)/,
  'Linearizable keys': /^kindred_(partitions_led|leads|contended|transaction|journal)/,
  'Failure detection and gossip': /^kindred_(node|peer|heartbeat|probes|local_health|clock|gossip)/,
  'Membership changes': /^kindred_(cluster_map|change)/,
  Regions: /^kindred_region/,
  'Hinted handoff': /^kindred_hints/,
  'Anti-entropy and tombstones': /^kindred_(comparison|tree|tombstone)/,
  'Background work': /^kindred_background/,
  'Security and quotas': /^kindred_(certificate|jwt|connections|access|identity|bucket)/,
};

/** The metrics that the included dashboard and alerts use. A histogram appears under the names of its series. */
const monitored = new Set(
  ['dashboard.json', 'alerts.yaml']
    .map((name) => readFileSync(new URL(`../../deploy/monitoring/${name}`, import.meta.url), 'utf8'))
    .flatMap((text) => text.match(/\bkindred_\w+/g) ?? [])
    .flatMap((series) => [series, series.replace(/_(bucket|count|sum)$/, '')]),
);

export function metricsReference(): string[] {
  const { registry } = new Metrics({ processMetrics: false });
  const metrics = (registry.getMetricsAsArray() as unknown as Pick<Reading, 'declaration'>[])
    .map(({ declaration }) => declaration)
    .sort(
      (a, b) => Number(monitored.has(b.name)) - Number(monitored.has(a.name)) || (a.name < b.name ? -1 : 1),
    );
  const bySection = Map.groupBy(metrics, sectionOf);
  return Object.keys(sections).flatMap((title) => [
    `## ${title}`,
    table(['Metric', 'Type', 'Labels', 'Description'], (bySection.get(title) ?? []).map(row)),
  ]);
}

function sectionOf({ name }: Declaration): string {
  const section = Object.entries(sections).find(([, pattern]) => pattern.test(name));
  if (section === undefined) throw new Error(`add ${name} to a section in tools/reference/metrics.ts`);
  return section[0];
}

function row({ name, type, labelNames, help }: Declaration): string[] {
  const labels = labelNames.map((label) => `\`${label}\``).join(', ');
  return [`${monitored.has(name) ? '★&nbsp;' : ''}\`${name}\``, type, labels, help];
}
