/** `npm test` leaves out the tests that have a tag, and `npm run test:all` runs everything. Pass a path to run one file or folder. */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { TestProjectConfiguration, ViteUserConfig } from 'vitest/config';

/** In CI, a focused test or an uncommitted snapshot is a failure. */
const isContinuousIntegration = Boolean(process.env['CI']);

/** Tests start many processes that load the same code. A shared compile cache halves their startup time. */
process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, 'node_modules/.cache/compiled');

const minuteMs = 60_000;

/** Each project starts its own workers, which then load and optimize the code again, so there are only a few projects. */
function project(name: string, include: string[], globalSetup: string[] = []): TestProjectConfiguration {
  return { extends: true, test: { name, include, globalSetup } };
}

const config: ViteUserConfig = {
  test: {
    tags: [
      {
        name: 'slow',
        description: 'Takes many seconds, or needs Git history or a program that npm does not install.',
        timeout: 10 * minuteMs,
      },
      {
        name: 'gate',
        description: 'Needs real time, or takes a few seconds. The gate always runs it.',
      },
      {
        name: 'scale',
        description: 'Repeats a test with shards or more nodes, in the nightly run. It is also tagged slow.',
      },
    ],
    // Use processes, because worker threads can't share native stores and gRPC servers.
    pool: 'forks',
    // Tests allocate many short-lived objects, so a larger young generation saves CPU time.
    execArgv: ['--min-semi-space-size=32', '--max-semi-space-size=64'],
    // Some tests wait for other processes, so it takes an extra worker to keep the cores busy.
    maxWorkers: availableParallelism() + 1,
    // The files of a project share workers, so that each worker loads and optimizes the code only once.
    isolate: false,
    // Node.js runs the sources directly, as it does in production. This is faster than Vite's module runner, but rules out `vi.mock`.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    // Limits the concurrent tests in one file, which mostly wait for their own processes.
    maxConcurrency: availableParallelism(),
    // This timeout only catches hangs. A busy machine can be ten times slower than an idle one.
    testTimeout: 5 * minuteMs,
    hookTimeout: 5 * minuteMs,
    teardownTimeout: minuteMs / 2,
    expect: { poll: { timeout: minuteMs, interval: 10 } },
    allowOnly: !isContinuousIntegration,
    passWithNoTests: false,
    setupFiles: ['test/support/property-seed.ts', 'test/support/share-compile-cache.ts'],
    reporters: ['./test/support/brief-reporter.ts'],
    coverage: { provider: 'v8', include: ['src/**/*.ts'], exclude: ['src/gen/**', 'src/**/*.test.ts'] },
    projects: [
      // Tests of one module, and the suites that every implementation of an interface must pass.
      project('unit', [
        '{src,console/src,tools,bench}/**/*.test.ts',
        'test/{acceptance,fences,property,released-data,survival}/**/*.test.ts',
      ]),
      // Tests in virtual time. The simulator forbids real timers while it runs, so these tests don't share a worker with the others.
      project('simulation', ['test/{checkers,membership,model,simulation,workload}/**/*.test.ts']),
      // Tests with real processes, disks and sockets.
      project(
        'cluster',
        [
          'test/{console,deploy,integration}/**/*.test.ts',
          'clients/{conformance,typescript/test}/**/*.test.ts',
        ],
        ['test/support/compile-once.ts'],
      ),
    ],
  },
};

export default config;
