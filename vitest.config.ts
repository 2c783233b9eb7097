/**
 * Every kind of test is a project. `npm test` leaves out the tests with the tag `slow`, `npm run test:all` runs everything.
 * `--project property` runs one kind, a path one file.
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import type { TestProjectConfiguration, ViteUserConfig } from 'vitest/config';

/** In CI a test that was left focused, or a snapshot that was never committed, is a failure. */
const isContinuousIntegration = Boolean(process.env['CI']);

/** Tests start many processes that load the same code. Compiled once, each starts in half of the time. */
process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, 'node_modules/.cache/compiled');

const minuteMs = 60_000;

function project(name: string, include: string): TestProjectConfiguration {
  return { extends: true, test: { name, include: [include] } };
}

/** A project whose tests start `kindred` processes. */
function withNodes(name: string, include: string): TestProjectConfiguration {
  return { extends: true, test: { name, include: [include], globalSetup: 'test/support/compile-once.ts' } };
}

const config: ViteUserConfig = {
  test: {
    tags: [
      {
        name: 'slow',
        description:
          'What a quick test covers already, in another size, with the other engine, or in another language.',
      },
    ],
    // Processes, because native stores and gRPC servers are not shared between worker threads.
    pool: 'forks',
    // Many tests spend most of their time waiting for timers, so it takes more workers than cores to keep the cores busy.
    maxWorkers: availableParallelism() + 2,
    // The files of a project share workers, so that each worker loads and optimizes the code only once.
    isolate: false,
    // Node.js runs the sources directly, as it does in production. This is faster than Vite's module runner, but rules out `vi.mock`.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    // Of the tests of one file that say so: they wait for processes of their own.
    maxConcurrency: availableParallelism(),
    // Only what hangs ends here. A busy machine may take ten times as long as a quiet one.
    testTimeout: 5 * minuteMs,
    hookTimeout: 5 * minuteMs,
    teardownTimeout: minuteMs / 2,
    expect: { poll: { timeout: minuteMs, interval: 10 } },
    allowOnly: !isContinuousIntegration,
    passWithNoTests: false,
    setupFiles: ['test/support/property-seed.ts'],
    reporters: ['default'],
    coverage: { provider: 'v8', include: ['src/**/*.ts'], exclude: ['src/gen/**', 'src/**/*.test.ts'] },
    projects: [
      project('unit', '{src,tools,bench,test/survival}/**/*.test.ts'),
      // Laws of the core, against random histories.
      project('property', 'test/property/**/*.test.ts'),
      // Random models, in the size that fits the tests. `npm run model` plays them in the large.
      project('model', 'test/model/**/*.test.ts'),
      // The simulator with its checkers and clients. `npm run simulate` is the large campaign.
      project('simulation', 'test/{checkers,workload,simulation,membership}/**/*.test.ts'),
      // One suite per interface to the world, passed by every implementation.
      project('acceptance', 'test/acceptance/**/*.test.ts'),
      // The fences must fail on a planted violation.
      project('fences', 'test/fences/**/*.test.ts'),
      // What operators take from `deploy/`, as far as a machine without containers can try it.
      withNodes('deploy', 'test/deploy/**/*.test.ts'),
      // Real processes, real disks, real sockets.
      withNodes('integration', 'test/integration/**/*.test.ts'),
      // The client for TypeScript: against nodes that answer as the test says, and against a real cluster.
      withNodes('client', 'clients/typescript/test/**/*.test.ts'),
      // The clients of all languages that this machine can run, on one real cluster, one after the other.
      withNodes('conformance', 'clients/conformance/**/*.test.ts'),
    ],
  },
};

export default config;
