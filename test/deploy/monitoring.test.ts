/** Checks that the dashboard and alerts use only metrics that nodes and the backup scheduler export. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { stringify } from 'yaml';
import { root, runCommand } from '../../tools/command.ts';
import { previousRelease, releaseCommits } from '../../tools/releases.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';
import { schedulerMetrics } from './backup-scheduler.ts';
import { needProgram, parseDeployed } from './tools.ts';

interface Alert {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: { readonly severity?: string };
  readonly annotations: { readonly summary?: string; readonly description?: string };
}

const allRules = parseDeployed<{
  readonly groups: readonly {
    readonly rules: readonly (Alert | { readonly record: string; readonly expr: string })[];
  }[];
}>('monitoring/alerts.yaml').groups.flatMap(({ rules }) => rules);
const alerts = allRules.filter((rule) => 'alert' in rule);
const { panels, templating } = parseDeployed<{
  readonly panels: readonly {
    readonly id: number;
    readonly title: string;
    readonly targets?: readonly { readonly expr: string }[];
  }[];
  readonly templating: { readonly list: readonly { readonly name: string }[] };
}>('monitoring/dashboard.json');
const queries = panels.flatMap(({ title, targets = [] }) =>
  targets.map(({ expr }) => [title, expr] as const),
);

const directory = mkdtempSync(join(tmpdir(), 'kindred-monitoring-'));
/** The names of the exported series and their labels. */
let measured: ReadonlySet<string>;
/** The `# HELP` and `# TYPE` lines of a node and of the scheduler. */
let declarations: readonly string[];

beforeAll(async () => {
  await using cluster = await RealCluster.start({ nodes: 1 });
  const [node] = cluster.nodes;
  const schedule = [
    '--repo',
    join(directory, 'repository'),
    '--no-encryption',
    '--every',
    '1h',
    '--metrics-port',
    '0',
  ];
  const text = [
    await (await fetch(`http://127.0.0.1:${node?.ports.http}/metrics`)).text(),
    await schedulerMetrics(['backup', ...schedule], { KINDRED_ENDPOINT: node?.address ?? '' }),
  ].join('\n');
  declarations = text.match(/^# HELP .*\n# TYPE .*/gm) ?? [];
  measured = new Set(
    [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].flatMap(([, name, type]) =>
      type === 'histogram' ? [`${name}_bucket`, `${name}_sum`, `${name}_count`] : [name as string],
    ),
  );
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

test.each([
  ...allRules.map((rule) => ['alert' in rule ? rule.alert : rule.record, rule.expr] as const),
  ...queries,
])('a node or the scheduler exports the metrics in "%s"', { tags: 'gate' }, (_, expr) => {
  const names = expr.match(/(?<![\w:])(kindred|process|nodejs)_\w+/g) ?? [];
  expect(names.length).toBeGreaterThan(0);
  expect(names.filter((name) => !measured.has(name))).toEqual([]);
});

test('no query selects a histogram bucket by an integer, which Prometheus 3 stores as "1.0"', {
  tags: 'gate',
}, () => {
  const all = [...alerts.map(({ expr }) => expr), ...queries.map(([, expr]) => expr)];
  expect(all.filter((expr) => /\ble!?="\d+"/.test(expr))).toEqual([]);
});

test.each(alerts)('$alert has a severity and advice', { tags: 'gate' }, (alert) => {
  expect(alert.for).toMatch(/^\d+[md]$/);
  expect(['critical', 'warning']).toContain(alert.labels.severity);
  expect(alert.annotations.summary).toMatch(/\.$/);
  expect(alert.annotations.description?.length).toBeGreaterThan(50);
});

test("the metrics follow Prometheus's naming rules", { tags: 'gate' }, (context) => {
  needProgram('promtool', context);
  // promtool skips a metric without samples, so each one gets a sample.
  const input = declarations
    .map((lines) => `${lines}\n${lines.split(' ', 3)[2]}${lines.endsWith('histogram') ? '_count' : ''} 0\n`)
    .join('');
  const { stdout, stderr } = spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' });
  // prom-client chooses these names.
  expect(`${stdout}${stderr}`.match(/^\S+/gm)).toEqual([
    'nodejs_active_handles_total',
    'nodejs_active_requests_total',
    'nodejs_active_resources_total',
  ]);
  expect(measured).toContain('kindred_certificate_remaining_seconds');
});

test('the metrics of the previous release still exist', { tags: 'slow' }, async () => {
  const commit = releaseCommits[previousRelease];
  const files = ['src/observe/*metrics.ts', 'src/backup/*metrics.ts'];
  const { stdout } = await runCommand('git', ['grep', '-ohE', "'kindred_[a-z_]+'", commit, '--', ...files]);
  const released = stdout.match(/kindred_\w+/g) ?? [];
  expect(released.length).toBeGreaterThan(10);
  const current = declarations.map((lines) => lines.split(' ', 3)[2]);
  // The changelog names the replacement of each metric that was removed.
  expect(released.filter((name) => !current.includes(name))).toEqual(['kindred_certificate_days_left']);
});

test('the alerts fire when they should', { tags: 'slow' }, async (context) => {
  needProgram('promtool', context);
  const folder = join(root, 'deploy', 'monitoring');
  const { exitCode, output } = await runCommand('promtool', ['test', 'rules', 'alerts.test.yaml'], {
    folder,
  });
  expect(exitCode, output).toBe(0);
});

test("Prometheus accepts the dashboard's queries", { tags: 'gate' }, async (context) => {
  needProgram('promtool', context);
  expect(templating.list.map(({ name }) => name)).toEqual(['datasource', 'job']);
  expect(new Set(panels.map(({ id }) => id)).size).toBe(panels.length);
  const rules = queries.map(([, expr], index) => ({
    record: `query_${index}`,
    expr: expr.replaceAll('$__rate_interval', '1m').replaceAll('$job', 'kindred'),
  }));
  const file = join(directory, 'queries.yaml');
  writeFileSync(file, stringify({ groups: [{ name: 'dashboard', rules }] }));
  const { exitCode, output } = await runCommand('promtool', ['check', 'rules', file]);
  expect(exitCode, output).toBe(0);
  expect(output).toContain(`${queries.length} rules found`);
});
