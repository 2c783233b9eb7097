/** Runs a release's conformance cases with that release's runner and clients, over TLS and as a tenant. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type * as CaseFile from '../../clients/conformance/case-file.ts';
import type { Language } from '../../clients/conformance/languages.ts';
import type { SuiteResult } from '../../clients/conformance/suite.ts';
import { root, runOrThrow } from '../command.ts';
import { previousRelease } from '../releases.ts';
import { importFrom } from './checkout.ts';
import type { Outcome } from './outcome.ts';
import { runSuite } from './run-suite.ts';

/** This limit only catches hangs. */
const buildMs = 900_000;

interface Report extends Pick<SuiteResult, 'leftOut'> {
  readonly clients: SuiteResult['results'];
}

export async function runConformance(
  folder: string,
  clients: readonly Language[],
  only: string,
): Promise<Outcome[]> {
  const names = new Set(clients.map((client) => client.replace('-asyncio', '')));
  await Promise.all([...names].map((name) => build(name, join(folder, 'clients', name))));
  const flags = ['--secure', '--json', '--case', only, ...clients.flatMap((client) => ['--client', client])];
  const output = await runSuite(['clients/conformance/main.ts', ...flags], folder, {
    CARGO_TARGET_DIR: join(folder, 'clients/rust/target'),
    CONFORMANCE_RUST_BUILD: 'debug',
  });
  if (output === '') throw new Error('the suite ended without a report');
  const report: Report = JSON.parse(output);

  const { loadGroups, titleOf } = await importFrom<typeof CaseFile>(
    folder,
    'clients/conformance/case-file.ts',
  );
  const cases = loadGroups().flatMap((group) => group.cases);
  return clients.flatMap((client) => {
    const result = report.clients.find((each) => each.client === client);
    if (result === undefined)
      throw new Error(`the ${client} client did not run: ${JSON.stringify(report.leftOut)}`);
    if (result.version !== previousRelease)
      throw new Error(`the ${client} client reports version ${result.version} instead of ${previousRelease}`);
    process.stdout.write(
      `The ${client} client ran ${result.cases.length} cases in ${Math.round(result.seconds)} s.\n`,
    );
    return cases
      .filter((each) => titleOf(each).includes(only) && !each.except?.includes(client))
      .map((each): Outcome => {
        const test = titleOf(each);
        const ran = result.cases.find(({ title }) => title === test);
        if (ran === undefined) return { test, client, kind: 'not-run' };
        if (ran.problem === undefined) return { test, client, kind: 'passed' };
        return { test, client, kind: 'failed', failure: ran.problem };
      });
  });
}

async function build(language: string, folder: string): Promise<void> {
  // The TypeScript client runs from its sources, with the current checkout's packages.
  if (language === 'typescript') return;
  if (language === 'rust') await buildRust(folder);
  else await runOrThrow('run/setup', [], { folder, timeoutMs: buildMs });
}

/**
 * The compiled dependencies are kept between runs, in a target directory that the current client doesn't use. Concurrent runs share
 * it, so each copies its testee while it holds a lock.
 */
async function buildRust(folder: string): Promise<void> {
  const shared = join(process.env['CARGO_TARGET_DIR'] ?? join(root, '.releases'), 'released-rust');
  for (const path of [shared, join(folder, 'target/debug')]) await mkdir(path, { recursive: true });
  const script = `cargo build --quiet --locked --package kindred-testee &&
    cp "$CARGO_TARGET_DIR/debug/kindred-testee" target/debug`;
  await runOrThrow('flock', [shared, 'sh', '-c', script], {
    folder,
    timeoutMs: buildMs,
    environment: { CARGO_TARGET_DIR: shared },
  });
}
