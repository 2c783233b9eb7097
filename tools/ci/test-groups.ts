/** Divides the slow tests into groups, each of which becomes a step of CI. */

import { pathsMatching } from '../command.ts';
import type { Step } from './step.ts';

export interface TestGroup extends Pick<Step, 'name' | 'job' | 'needs' | 'gate'> {
  /** A test file belongs to the groups that list the longest prefix of its path. */
  readonly paths: readonly string[];
  /** Selects tests by their names. */
  readonly pattern?: string;
  /** Splits the files among this many steps, which can run at once. */
  readonly parts?: number;
}

/** The static checks and the quick tests already cover the TypeScript client. */
export const otherClients: readonly string[] = ['rust', 'java', 'go', 'python'];
export const clients: readonly string[] = [...otherClients, 'typescript'];

export const lockFile = 'package-lock.json';
export const releaseList = 'tools/releases.ts';
/** Every gRPC call passes through this code. The lock file stands for grpc-js. */
const transport: readonly string[] = ['src/http2/', 'src/grpc-server/', lockFile];
const coreFolders: readonly string[] = pathsMatching('src/{core,*/core}').map((folder) => `${folder}/`);

export function inputsOf(client: string): string[] {
  return [`clients/${client}/`, 'clients/conformance/', 'proto/kindred/v1/'];
}

export function integration(...names: readonly string[]): string[] {
  return names.map((name) => `test/integration/${name}.test.ts`);
}

const conformance = [
  'clients/conformance/conformance.test.ts',
  'clients/conformance/certificate-mistakes.test.ts',
  'clients/conformance/canceled-calls.test.ts',
];

/** Long groups come first, so that the steps of a job finish at about the same time. */
export const testGroups: readonly TestGroup[] = [
  { name: 'engines', job: 'durability', paths: ['test/acceptance/', 'src/storage/'], gate: [lockFile] },
  {
    name: 'full-disks',
    job: 'durability',
    paths: integration('stuck-disk', 'full-disk', 'disk-recovery'),
    gate: ['src/storage/', 'test/acceptance/', lockFile],
  },
  {
    name: 'damaged-files',
    job: 'durability',
    paths: ['test/acceptance/damaged-files.test.ts'],
    gate: ['src/storage/', 'test/acceptance/engine/', lockFile],
  },
  {
    name: 'earlier-releases',
    job: 'durability',
    paths: [
      ...integration(
        'migration',
        'release-rollback',
        'older-members',
        'backup-releases',
        'released-commands',
      ),
      'tools/releases.test.ts',
    ],
    gate: [lockFile, releaseList, 'src/storage/'],
  },
  { name: 'request-memory', job: 'server', paths: integration('request-memory'), gate: transport },
  {
    name: 'request-cost',
    job: 'server',
    paths: integration('request-cost'),
    gate: ['proto/kindred/v1/', 'src/core/crdt/', 'src/grpc-server/', 'src/key-value/', 'src/transfer/'],
  },
  { name: 'bank', job: 'durability', paths: integration('bank'), gate: ['src/transaction/journal/'] },
  { name: 'survival', job: 'durability', paths: integration('survival'), needs: otherClients },
  {
    name: 'chaos',
    job: 'durability',
    paths: integration('chaos', 'region-survival', 'region-upgrade'),
    needs: otherClients,
  },
  {
    name: 'integration',
    job: 'server',
    paths: ['test/integration/'],
    parts: 4,
    needs: ['otlp-receiver', 'schemathesis'],
  },
  {
    name: 'developer-docs',
    job: 'clients',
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
  { name: 'web-sessions', job: 'clients', paths: integration('web-sessions-page'), needs: ['java'] },
  {
    name: 'procedures',
    job: 'operations',
    paths: integration('procedures'),
    gate: ['docs/operating/access-control.md', releaseList],
  },
  {
    name: 'operator-docs',
    job: 'operations',
    paths: integration('backup-page', 'operating-pages', 'regions-page'),
    gate: ['docs/operating/'],
  },
  {
    name: 'proxies',
    job: 'operations',
    paths: integration('proxies-page'),
    gate: ['docs/operating/', ...transport],
  },
  { name: 'console', job: 'operations', paths: ['test/console/'], gate: ['console/', lockFile] },
  {
    name: 'console-snippets',
    job: 'clients',
    paths: ['test/console/snippets.test.ts'],
    needs: otherClients,
    gate: ['console/src/pages/data/programs.ts', 'console/src/pages/data/snippets.ts'],
  },
  {
    name: 'deploy',
    job: 'operations',
    paths: ['test/deploy/'],
    gate: ['deploy/', 'tools/packaging/', 'tools/prepare.js', 'tools/prepare-package.ts'],
  },
  ...clients.map(
    (client): TestGroup => ({
      name: `conformance-${client}`,
      job: 'clients',
      paths: conformance,
      pattern: String.raw`\b${client}\b`,
      needs: [client],
      gate: [...inputsOf(client), ...transport],
    }),
  ),
  {
    name: 'conformance-shared',
    job: 'clients',
    paths: conformance,
    pattern: String.raw`^(?!.*\b(${clients.join('|')})\b)`,
    needs: [...clients, 'ghz'],
    gate: [...clients.flatMap(inputsOf), ...transport],
  },
  {
    name: 'json-contract',
    job: 'clients',
    paths: ['clients/conformance/json-values.test.ts'],
    needs: otherClients,
    gate: clients.flatMap(inputsOf),
  },
  {
    name: 'test-typescript',
    job: 'clients',
    paths: ['clients/typescript/'],
    needs: ['keyv-suite'],
    gate: [...inputsOf('typescript'), ...transport],
  },
  {
    name: 'recipes',
    job: 'clients',
    paths: ['clients/conformance/recipes.test.ts', ...integration('http-clients')],
    gate: ['clients/recipes/', ...transport],
  },
  {
    name: 'tls-migration',
    job: 'operations',
    paths: integration('securing'),
    gate: ['src/tls/', ...transport],
  },
  {
    name: 'export',
    job: 'durability',
    paths: [...integration('export', 'restore-limits', 'backup-repository'), 'src/backup/'],
    gate: [
      lockFile,
      'src/transfer/',
      'src/coordinator/core/merge-imported.ts',
      'src/key-value/core/removed-members.ts',
    ],
  },
  {
    name: 'backup-s3',
    job: 'durability',
    paths: integration('backup-s3'),
    needs: ['seaweedfs'],
    gate: ['src/backup/', lockFile],
  },
  {
    name: 'crash-loop',
    job: 'simulations',
    paths: ['test/simulation/scenarios/crash-loop.test.ts'],
    gate: ['core/causality', 'core/crdt', 'coordinator', 'replica', 'repair', 'storage/stores'].map(
      (folder) => `src/${folder}/`,
    ),
  },
  {
    name: 'scenarios',
    job: 'simulations',
    paths: [
      'test/simulation/scenarios/',
      'test/simulation/regressions/',
      'test/simulation/simulation.test.ts',
    ],
    gate: 'always',
  },
  {
    name: 'lock-command',
    job: 'clients',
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
    job: 'operations',
    paths: integration('dev-restart'),
    gate: ['src/dev/', 'src/server/', 'src/supervisor/'],
  },
  { name: 'django', job: 'clients', paths: integration('django'), needs: ['python'] },
  {
    name: 'released-clients',
    job: 'clients',
    paths: integration('released-clients'),
    needs: ['go', 'python'],
    gate: [releaseList, ...transport],
  },
  { name: 'core', job: 'simulations', paths: ['test/model/', 'test/property/'], gate: coreFolders },
  {
    name: 'test-tools',
    job: 'simulations',
    paths: ['test/fences/', 'test/workload/', 'test/simulation/tool/'],
    gate: ['.dependency-cruiser.cjs', 'tools/import-fences.ts'],
  },
  {
    name: 'mixed-releases',
    job: 'simulations',
    paths: ['test/simulation/upgrade.test.ts'],
    gate: [releaseList, 'src/membership/', 'src/peer-link/', 'src/previous-release/'],
  },
  {
    name: 'other-simulations',
    job: 'simulations',
    paths: ['test/simulation/', 'test/membership/', 'src/repair/'],
  },
  {
    name: 'other-client-tests',
    job: 'clients',
    paths: ['clients/conformance/'],
    needs: otherClients,
    gate: transport,
  },
  // Every path starts with the empty string, so a new test always has a group.
  { name: 'other-tests', job: 'server', paths: [''] },
  // These groups cover what the simulator replaces.
  { name: 'disks', job: 'durability', paths: integration('crash'), gate: 'always' },
  { name: 'sockets', job: 'server', paths: integration('http-limits', 'fuzz', 'tracing'), gate: 'always' },
  { name: 'tls', job: 'server', paths: integration('secure-dev', 'http-tls'), gate: 'always' },
  { name: 'browser', job: 'operations', paths: ['test/console/sign-in.test.ts'], gate: 'always' },
  { name: 'server-package', job: 'operations', paths: integration('package'), gate: 'always' },
];

const allPaths = testGroups.flatMap(({ paths }) => paths).sort((a, b) => b.length - a.length);

export const testFiles: readonly string[] = pathsMatching(
  '{src,console/src,tools,bench,test,clients/conformance,clients/typescript/test}/**/*.test.ts',
);

export function filesOf({ paths }: TestGroup): string[] {
  return testFiles.filter((file) => paths.includes(allPaths.find((path) => file.startsWith(path)) ?? ''));
}
