/** The steps of the release run and of the nightly run. The gate selects its steps from those of the release run. */

import { crc32 } from 'node:zlib';
import type { Step } from './step.ts';
import {
  clients,
  filesOf,
  inputsOf,
  integration,
  lockFile,
  otherClients,
  releaseList,
  type TestGroup,
  testFiles,
  testGroups,
} from './test-groups.ts';

const packages = ['system-packages', 'conda-packages'];

/** How many seeds of each simulator profile run in the gate and at night. */
const campaigns = [
  { name: 'seeds', flags: [], gate: 30, nightly: 200 },
  ...[
    { profile: 'regions', gate: 17 },
    { profile: 'upgrade', gate: 8 },
    { profile: 'combinations', gate: 15 },
    { profile: 'machines', gate: 7 },
    { profile: 'backups', gate: 3 },
    { profile: 'users', gate: 7 },
    { profile: 'user-clocks', gate: 5 },
    { profile: 'foundings', gate: 12 },
    { profile: 'history', gate: 6 },
  ].map(({ profile, gate }) => ({
    name: `seeds-${profile}`,
    flags: ['--profile', profile],
    gate,
    nightly: 100,
  })),
];
const suiteRepeats = 10;

function npm(script: string, ...args: readonly string[]): string[] {
  return ['npm', 'run', '--silent', script, '--', ...args];
}

function seeds(first: number, count: number, flags: readonly string[]): string[] {
  return npm('simulate', '--first', `${first}`, '--seeds', `${count}`, '--jobs', '1', ...flags);
}

/** The tests that create namespaces need root. The home directory isn't preserved, so that npm doesn't leave root's files in the user's cache. */
function asRoot(script: string, ...args: readonly string[]): string[] {
  const variables = '--preserve-env=CI_CACHE,CARGO_TARGET_DIR,CONFORMANCE_RUST_BUILD';
  const sudo = ['sudo', '--non-interactive', variables, 'env', `PATH=${process.env['PATH']}`];
  return [...(process.getuid?.() === 0 ? [] : sudo), ...npm(script, ...args)];
}

const staticChecks: readonly Omit<Step, 'job' | 'phase'>[] = [
  { name: 'static-checks', command: npm('check', '--without-tests'), needs: ['console'] },
  { name: 'lint-rust', command: ['clients/rust/run/lint'] },
  { name: 'lint-java', command: ['clients/java/run/lint'] },
  { name: 'lint-python', command: ['clients/python/run/lint'] },
  { name: 'lint-go', command: ['clients/go/run/lint'], needs: ['go'] },
  { name: 'lint-workflows', command: ['actionlint'], needs: ['conda-packages'] },
];

function testSteps(group: TestGroup): Step[] {
  const { name, job, paths, pattern, parts = 1, needs = [] } = group;
  const filters = ['--tags-filter=slow', '--tags-filter=!scale'];
  if (pattern !== undefined) filters.push(`--testNamePattern=${pattern}`);
  // A folder also contains the code that its tests share.
  const folders = paths.filter((path) => path.endsWith('/'));
  return Array.from({ length: parts }, (_, part) => ({
    name: parts === 1 ? name : `${name}-${part + 1}`,
    job,
    phase: job === 'simulations' ? 'compute' : 'clusters',
    command: npm('test:slow', ...filters, '--maxWorkers=1'),
    // Each part has its own baseline, so a new file must not move the others.
    files: filesOf(group).filter((file) => crc32(file) % parts === part),
    isVitest: true,
    needs: [...packages, ...needs],
    gate: typeof group.gate === 'object' ? [...group.gate, ...folders] : group.gate,
  }));
}

/** The gate has time for only the shortest parts. */
function compatibilitySteps(): Step[] {
  const step = (name: string, ...args: readonly string[]): Step => ({
    name: `compatibility-${name}`,
    job: 'compatibility',
    phase: 'clusters',
    command: npm('compatibility', ...args),
  });
  const otherTestees = [...otherClients, 'python-asyncio'].flatMap((client) => ['--client', client]);
  return [
    // This step compiles the release's own clients, which would slow down the cluster of another step.
    { ...step('other-clients', 'conformance', ...otherTestees), phase: 'alone', minutesMax: 55 },
    { ...step('acceptance', 'acceptance'), needs: ['system-packages', 'console', 'keyv-suite'] },
    { ...step('typescript', 'conformance', '--client', 'typescript'), gate: 'always' },
    { ...step('programs', 'programs'), gate: 'always' },
  ];
}

const firefoxTests = ['data', 'conflicts', 'cluster', 'sign-in'].map(
  (name) => `test/console/${name}.test.ts`,
);

export const releaseSteps: readonly Step[] = [
  ...staticChecks.map((step): Step => ({ ...step, job: 'checks', phase: 'compute', gate: 'always' })),
  {
    name: 'quick-tests',
    job: 'checks',
    phase: 'alone',
    command: ['npm', 'test', '--silent', '--'],
    isVitest: true,
    needs: packages,
    gate: 'always',
  },
  {
    name: 'gate-tests',
    job: 'checks',
    phase: 'alone',
    command: npm('test:slow', '--tags-filter=!slow', '--maxWorkers=2'),
    isVitest: true,
    needs: packages,
    gate: 'always',
  },
  ...clients.map(
    (client): Step => ({
      name: `released-programs-${client}`,
      job: 'clients',
      phase: 'compute',
      command: ['node_modules/.bin/node', 'tools/released-programs.ts', client],
      needs: [client],
      gate: [
        ...inputsOf(client),
        releaseList,
        'tools/released-programs.ts',
        ...(client === 'typescript' ? [lockFile] : []),
      ],
    }),
  ),
  ...otherClients.map(
    (client): Step => ({
      name: `test-${client}`,
      job: 'clients',
      phase: 'clients',
      command: [`clients/${client}/run/test`],
      needs: [client],
      gate: inputsOf(client),
    }),
  ),
  {
    name: 'guides',
    job: 'operations',
    phase: 'clusters',
    command: asRoot('hosts', 'guides'),
    needs: packages,
    gate: 'always',
  },
  ...Object.entries({ faults: ['faults'], transfers: ['archive', 'transfers'] }).map(
    ([name, suites]): Step => ({
      name: `network-${name}`,
      job: 'hosts',
      phase: 'clusters',
      command: asRoot('hosts', ...suites),
      needs: ['system-packages', 'guest', ...otherClients],
    }),
  ),
  {
    name: 'compose',
    job: 'containers',
    phase: 'alone',
    command: asRoot('containers', 'compose'),
    needs: ['container-tools'],
  },
  {
    name: 'kubernetes',
    job: 'containers',
    phase: 'alone',
    command: asRoot('containers', 'kubernetes'),
    needs: ['container-tools', 'conda-packages', 'pod-runtime'],
    minutesMax: 70,
  },
  ...testGroups.flatMap(testSteps),
  {
    name: 'console-firefox',
    job: 'operations',
    phase: 'clusters',
    command: ['env', 'CONSOLE_BROWSER=firefox', ...npm('test:slow', '--maxWorkers=1', ...firefoxTests)],
    isVitest: true,
    needs: [...packages, 'firefox'],
  },
  // These cases have a time limit for a burst, so they depend on the machine's speed.
  {
    name: 'conformance-long',
    job: 'benchmarks',
    phase: 'alone',
    command: npm('conformance', '--long', '--require-all'),
    needs: clients,
  },
  ...compatibilitySteps(),
  // The seeds are fixed, so a commit always passes or always fails. They produce different histories whenever the code changes.
  ...campaigns.map(
    ({ name, flags, gate }): Step => ({
      name,
      job: 'simulations',
      phase: 'compute',
      command: seeds(1, gate, flags),
      gate: 'always',
    }),
  ),
  // The benchmark compares the cost of each call, relative to a no-op, with bench/ratios.json.
  { name: 'benchmark', job: 'benchmarks', phase: 'alone', command: npm('bench', '--quick', '--check') },
  // This campaign compares rates.
  {
    name: 'machines',
    job: 'benchmarks',
    phase: 'alone',
    command: npm('survive', 'machines'),
    needs: ['system-packages', ...otherClients],
  },
];

/** `seed` determines the simulator's seeds, the inputs of the property tests and the order of the test files. */
export function nightlySteps(seed: number): Step[] {
  const simulation = { job: 'fresh-seeds', phase: 'compute', minutesMax: 150 } as const;
  return [
    { ...simulation, name: 'planted-bugs', job: 'planted-bugs', command: npm('simulate:broken') },
    ...campaigns.map(({ name, flags, nightly }) => ({
      ...simulation,
      name,
      command: seeds(seed, nightly, flags),
    })),
    {
      ...simulation,
      name: 'node-versions',
      command: npm('simulate:hashes', '--first', `${seed}`, '--seeds', '20'),
    },
    ...[1, 2].map(
      (part): Step => ({
        name: `operations-with-shards-${part}`,
        job: 'scale',
        phase: 'clusters',
        command: npm(
          'test:slow',
          '--tags-filter=scale',
          '--maxWorkers=1',
          // Vitest's --shard would divide the files again when a resumed run excludes those that have passed.
          ...testFiles.filter(
            (file, index) => file.startsWith('test/integration/') && index % 2 === part - 1,
          ),
        ),
        isVitest: true,
        needs: packages,
      }),
    ),
    {
      name: 'large-disk-recovery',
      job: 'scale',
      phase: 'clusters',
      command: ['env', 'RECOVERY_STORE_MIB=750', ...npm('test:slow', ...integration('disk-recovery'))],
    },
    {
      name: 'largest-cluster',
      job: 'scale',
      phase: 'compute',
      command: npm('test:slow', 'test/simulation/256-members.test.ts'),
      isVitest: true,
    },
    {
      name: 'client-mutations',
      job: 'client-mutations',
      phase: 'clusters',
      command: npm('conformance', '--mutate', 'all', '--client', 'typescript'),
    },
    ...clients.map(
      (client): Step => ({
        name: `oldest-dependencies-${client}`,
        job: 'oldest-dependencies',
        phase: 'alone',
        command: [`clients/${client}/run/oldest`],
        needs: [client],
      }),
    ),
    {
      name: 'release-packages',
      job: 'reproducible-builds',
      phase: 'alone',
      command: npm('release', '--check'),
    },
    {
      name: 'guest',
      job: 'systemd',
      phase: 'alone',
      command: asRoot('hosts', 'systemd'),
      needs: ['system-packages', 'guest'],
      minutesMax: 60,
    },
    ...Array.from(
      { length: suiteRepeats },
      (_, round): Step => ({
        name: `shuffled-tests-${round + 1}`,
        job: 'flaky-tests',
        phase: 'alone',
        command: [
          'env',
          `PROPERTY_SEED=${seed + round}`,
          ...npm(
            'test:all',
            '--tags-filter=!slow',
            '--sequence.shuffle.files',
            `--sequence.seed=${seed + round}`,
          ),
        ],
        isVitest: true,
        needs: packages,
      }),
    ),
  ];
}
