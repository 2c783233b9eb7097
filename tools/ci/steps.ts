/** The steps of CI. The release run includes all of them, and the gate includes those that have a `gate` field. */

import { globSync } from 'node:fs';
import { root } from '../command.ts';

/** Phases run one after another, so that no compiler or simulator slows down the gate's real clusters. */
export const phases = ['install', 'check', 'quick', 'clients', 'clusters', 'benchmark'] as const;
export type Phase = (typeof phases)[number];

export interface Step {
  readonly name: string;
  readonly phase: Phase;
  readonly command: readonly string[];
  /** True if the command runs Vitest, and so can write a report of its tests. */
  readonly isVitest?: boolean;
  /** True if the step runs at a low priority, alongside the other steps of its phase. */
  readonly isBackground?: boolean;
  /** The arguments of `.ci/install` that must run first. */
  readonly needs?: readonly string[];
  /** The gate runs the step either always, or if a file has changed whose path starts with one of these prefixes. */
  readonly gate?: 'always' | readonly string[] | undefined;
}

const coreFolders: readonly string[] = globSync('src/{core,*/core}', { cwd: root }).map(
  (folder) => `${folder}/`,
);

/** The static checks and the quick tests already cover the TypeScript client. */
const otherClients: readonly string[] = ['rust', 'java', 'go', 'python'];
const packages = ['system-packages', 'conda-packages'];

function npm(script: string, ...args: readonly string[]): string[] {
  return ['npm', 'run', '--silent', script, '--', ...args];
}

/** The seeds are fixed, so a commit always passes or always fails. They produce different histories whenever the code changes. */
function seeds(first: number, count: number, ...flags: readonly string[]): string[] {
  return npm('simulate', '--first', `${first}`, '--seeds', `${count}`, '--jobs', '1', ...flags);
}

function inputsOf(client: string): string[] {
  return [`clients/${client}/`, 'clients/conformance/', 'proto/kindred/v1/'];
}

function integration(...names: readonly string[]): string[] {
  return names.map((name) => `test/integration/${name}.test.ts`);
}

const staticChecks: readonly Omit<Step, 'phase'>[] = [
  { name: 'static-checks', command: npm('check', '--without-tests'), needs: ['console'] },
  { name: 'lint-rust', command: ['clients/rust/run/lint'] },
  { name: 'lint-java', command: ['clients/java/run/lint'] },
  { name: 'lint-python', command: ['clients/python/run/lint'] },
  { name: 'lint-go', command: ['clients/go/run/lint'], needs: ['go'] },
  { name: 'seeds', command: seeds(1, 30) },
  { name: 'seeds-regions', command: seeds(1, 17, '--profile', 'regions') },
  { name: 'seeds-upgrade', command: seeds(1, 8, '--profile', 'upgrade') },
  { name: 'seeds-combinations', command: seeds(1, 15, '--profile', 'combinations') },
  { name: 'seeds-machines', command: seeds(1, 7, '--profile', 'machines') },
  { name: 'lint-workflows', command: ['actionlint'], needs: ['conda-packages'] },
];

/** A step that runs the slow tests of some files. A path that ends with a slash selects a directory. */
interface TestGroup extends Pick<Step, 'name' | 'needs' | 'gate' | 'isBackground'> {
  readonly paths: readonly string[];
  /** Selects tests by their names. */
  readonly pattern?: string;
  /** The default is `clusters`. */
  readonly phase?: Phase;
}

const conformance = [
  'clients/conformance/conformance.test.ts',
  'clients/conformance/certificate-mistakes.test.ts',
];
const clients = [...otherClients, 'typescript'];

/** Long groups come first, so that the release run's jobs finish at about the same time. */
export const testGroups: readonly TestGroup[] = [
  {
    name: 'earlier-releases',
    paths: integration('migration', 'region-upgrade', 'release-rollback', 'backup-releases'),
  },
  { name: 'request-memory', paths: integration('request-memory') },
  { name: 'survival', paths: integration('survival', 'region-survival', 'chaos'), needs: otherClients },
  {
    name: 'developer-docs',
    paths: integration('tour', 'develop-pages'),
    needs: otherClients,
    gate: [
      'get-started/',
      'develop/',
      'concepts/',
      'reference/linearizable.md',
      'reference/protocols.md',
    ].map((path) => `docs/${path}`),
  },
  {
    name: 'operator-docs',
    paths: integration(
      'access-control-page',
      'backup-page',
      'growing-page',
      'operating-pages',
      'proxies-page',
      'regions-page',
      'security-page',
    ),
    gate: ['docs/operating/'],
  },
  { name: 'console', paths: ['test/console/'], gate: ['console/'] },
  { name: 'deploy', paths: ['test/deploy/'], gate: ['deploy/'] },
  ...clients.map((client) => ({
    name: `conformance-${client}`,
    paths: conformance,
    pattern: String.raw`\b${client}\b`,
    needs: [client],
    gate: inputsOf(client),
  })),
  {
    name: 'conformance-shared',
    paths: conformance,
    pattern: String.raw`^(?!.*\b(${clients.join('|')})\b)`,
    needs: [...otherClients, 'ghz'],
    gate: otherClients.flatMap(inputsOf),
  },
  {
    name: 'json-contract',
    paths: ['clients/conformance/json-values.test.ts'],
    needs: otherClients,
    gate: clients.flatMap(inputsOf),
  },
  { name: 'test-typescript', paths: ['clients/typescript/'], gate: inputsOf('typescript') },
  {
    name: 'recipes',
    paths: ['clients/conformance/recipes.test.ts', ...integration('http-clients')],
    gate: ['clients/recipes/'],
  },
  { name: 'engines', paths: ['test/acceptance/', ...integration('stuck-disk')], gate: ['src/storage/'] },
  { name: 'tls-migration', paths: integration('securing'), gate: ['src/tls/'] },
  {
    name: 'export',
    paths: [...integration('export', 'restore-limits', 'backup-repository'), 'src/backup/'],
    gate: [
      'src/transfer/',
      'src/coordinator/core/merge-imported.ts',
      'src/key-value/core/removed-members.ts',
    ],
  },
  { name: 'backup-s3', paths: integration('backup-s3'), needs: ['seaweedfs'], gate: ['src/backup/'] },
  {
    name: 'scenarios',
    paths: [
      'test/simulation/scenarios/',
      'test/simulation/regressions/',
      'test/simulation/simulation.test.ts',
    ],
    phase: 'check',
    gate: 'always',
  },
  { name: 'largest-cluster', paths: ['test/simulation/256-members.test.ts'], isBackground: true },
  {
    name: 'lock-command',
    paths: ['src/cli/commands/lock.test.ts', 'src/lock/'],
    gate: [
      'src/cli/',
      'src/toolkit/',
      'src/server/server-settings.ts',
      'src/lock/',
      'clients/typescript/src/',
    ],
  },
  {
    name: 'dev-cluster',
    paths: integration('dev-restart'),
    gate: ['src/dev/', 'src/server/', 'src/supervisor/'],
  },
  { name: 'django', paths: integration('django'), needs: ['python'] },
  { name: 'web-sessions', paths: integration('web-sessions-page'), needs: ['java'] },
  { name: 'released-clients', paths: integration('released-clients'), needs: ['go', 'python'] },
  { name: 'core', paths: ['test/model/', 'test/property/'], phase: 'check', gate: coreFolders },
  {
    name: 'test-tools',
    paths: ['test/fences/', 'test/workload/', 'test/simulation/tool/'],
    phase: 'check',
    gate: ['.dependency-cruiser.cjs', 'tools/import-fences.ts'],
  },
  // These groups cover what the simulator replaces.
  { name: 'disks', paths: integration('crash'), gate: 'always' },
  { name: 'sockets', paths: integration('http-limits', 'fuzz', 'tracing'), gate: 'always' },
  { name: 'tls', paths: integration('secure-dev', 'http-tls'), gate: 'always' },
  { name: 'browser', paths: ['test/console/sign-in.test.ts'], gate: 'always' },
  { name: 'server-package', paths: integration('package'), gate: 'always' },
];

/** Between them, these groups run every slow test that no other group lists. A new test therefore can't be left out. */
const remainingGroups: readonly TestGroup[] = [
  { name: 'integration', paths: ['test/integration/'], needs: ['otlp-receiver', 'schemathesis'] },
  { name: 'other-tests', paths: [], needs: otherClients },
];
const allGroups = [...remainingGroups, ...testGroups];

/** Leaves out the files that another group lists more specifically. */
function testStep({ paths, pattern, needs = [], ...step }: TestGroup): Step {
  const isInside = (other: string): boolean =>
    paths.length === 0 || paths.some((path) => other !== path && other.startsWith(path));
  const excluded = new Set(allGroups.flatMap((group) => group.paths).filter(isInside));
  const filters = [
    ...paths,
    ...[...excluded].map((path) => `--exclude=${path.endsWith('/') ? `${path}**` : path}`),
    ...(pattern === undefined ? [] : [`--testNamePattern=${pattern}`]),
  ];
  const command = npm(
    'test:slow',
    '--tags-filter=slow',
    '--tags-filter=!shards',
    ...filters,
    '--maxWorkers=1',
  );
  // A change to a test selects its own step.
  const gate = typeof step.gate === 'object' ? [...step.gate, ...paths] : step.gate;
  return { phase: 'clusters', ...step, gate, command, isVitest: true, needs: [...packages, ...needs] };
}

/** These steps use virtual time. The release run lets them have the CPU time that the clusters spend waiting. */
const simulations: readonly Omit<Step, 'phase'>[] = [
  { name: 'planted-bugs', command: npm('simulate:broken') },
  { name: 'more-seeds', command: seeds(31, 70) },
  { name: 'more-seeds-regions', command: seeds(18, 43, '--profile', 'regions') },
  { name: 'more-seeds-upgrade', command: seeds(9, 32, '--profile', 'upgrade') },
  { name: 'more-seeds-combinations', command: seeds(16, 85, '--profile', 'combinations') },
  { name: 'more-seeds-machines', command: seeds(8, 63, '--profile', 'machines') },
  { name: 'seeds-backups', command: seeds(1, 40, '--profile', 'backups') },
  { name: 'node-versions', command: npm('simulate:hashes', '--first', '1', '--seeds', '20') },
];

export const steps: readonly Step[] = [
  ...staticChecks.map((step): Step => ({ ...step, phase: 'check', gate: 'always' })),
  ...clients.map(
    (client): Step => ({
      name: `released-programs-${client}`,
      phase: 'quick',
      command: ['node_modules/.bin/node', 'tools/released-programs.ts', client],
      needs: [client],
      gate: inputsOf(client),
    }),
  ),
  {
    name: 'quick-tests',
    phase: 'quick',
    command: ['npm', 'test', '--silent', '--'],
    isVitest: true,
    needs: packages,
    gate: 'always',
  },
  {
    name: 'gate-tests',
    phase: 'quick',
    command: npm('test:slow', '--tags-filter=!slow', '--maxWorkers=2'),
    isVitest: true,
    needs: packages,
    gate: 'always',
  },
  ...otherClients.map(
    (client): Step => ({
      name: `test-${client}`,
      phase: 'clients',
      command: [`clients/${client}/run/test`],
      needs: [client],
      gate: inputsOf(client),
    }),
  ),
  { name: 'release-packages', phase: 'clients', command: npm('release', '--check') },
  ...allGroups.map(testStep),
  {
    name: 'operations-with-shards',
    phase: 'clusters',
    command: npm('test:slow', '--tags-filter=shards', 'test/integration/', '--maxWorkers=1'),
    isVitest: true,
    needs: packages,
  },
  {
    name: 'large-disk-recovery',
    phase: 'clusters',
    command: ['env', 'RECOVERY_STORE_MIB=750', ...npm('test:slow', ...integration('disk-recovery'))],
  },
  {
    name: 'client-mutations',
    phase: 'clusters',
    command: npm('conformance', '--mutate', 'all', '--client', 'typescript'),
  },
  ...clients.map(
    (client): Step => ({
      name: `oldest-dependencies-${client}`,
      phase: 'clusters',
      command: [`clients/${client}/run/oldest`],
      needs: [client],
    }),
  ),
  ...simulations.map((step): Step => ({ ...step, phase: 'clusters', isBackground: true })),
  // The benchmark compares the cost of each call, relative to a no-op, with bench/ratios.json.
  { name: 'benchmark', phase: 'benchmark', command: npm('bench', '--quick', '--check') },
  // This campaign compares rates, so it runs alone.
  {
    name: 'machines',
    phase: 'benchmark',
    command: npm('survive', 'machines'),
    needs: ['system-packages', ...otherClients],
  },
];
