/** Selects and runs a release's black-box acceptance tests. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildConsole } from '../build-console.ts';
import { root } from '../command.ts';
import type { Outcome } from './outcome.ts';
import { runSuite } from './run-suite.ts';

const startsNodes = /\/(clusters\/(local-nodes|real-cluster|program)|support\/test-server)\.ts'/;

/** A file that starts nodes is an acceptance test unless its path or one of its imports matches one of these patterns. */
const exclusions: Readonly<Record<string, RegExp>> = {
  'builds or inspects the inside of a node':
    /\/src\/(node|storage|env|config|supervisor|gen\/kindred\/peer)\//,
  'tests the harness': /\/fakes\/fake-env\./,
  'is a chaos, load or endurance test':
    /\.\.\/(campaign|chaos|crash|fuzz|survival|acceptance)\/|\/(availability-probe|large-requests|loops)\.ts/,
  'runs a page of the docs or an example': /-pages?\.test\.ts|\/examples\//,
  'runs the servers of other releases': /\/tools\/releases\.ts/,
  'needs programs that npm does not install':
    /\/(backup-s3|django|http-clients|openapi|tracing-export)\.test\.ts/,
  'tests how processes start, log and stop':
    /\/(descriptor-limit|dev-restart|log-reader|peer-routes|quiet-log|secure-dev|shards|staggered-start)\.test\.ts/,
};

/** Returns the test files that start nodes, each with the reason why it is excluded, if it is. */
export function candidatesIn(folder: string): { file: string; exclusion: string | undefined }[] {
  const files = globSync('{test/integration,clients/typescript/test}/*.test.ts', { cwd: folder }).sort();
  return files.flatMap((file) => {
    const imports = readFileSync(join(folder, file), 'utf8').match(/ from '[^']+'/g) ?? [];
    if (!imports.some((line) => startsNodes.test(line))) return [];
    const applies = (pattern: RegExp): boolean => [file, ...imports].some((text) => pattern.test(text));
    return { file, exclusion: Object.entries(exclusions).find(([, pattern]) => applies(pattern))?.[0] };
  });
}

export async function runAcceptance(folder: string, only: string): Promise<Outcome[]> {
  const files = candidatesIn(folder)
    .filter(({ file, exclusion }) => exclusion === undefined && file.includes(only))
    .map(({ file }) => file);
  if (files.length === 0) return [];
  // Some tests fetch the console from the server.
  await buildConsole();
  const report = join(folder, 'outcomes.json');
  const flags = [
    '--maxWorkers=1',
    `--reporter=${join(import.meta.dirname, 'reporter.ts')}`,
    '--tags-filter=!scale',
  ];
  const vitest = join(root, 'node_modules/vitest/vitest.mjs');
  const output = await runSuite([vitest, 'run', ...flags, ...files], folder, { OUTCOMES_FILE: report });
  if (!existsSync(report)) throw new Error(`Vitest ended without a report:\n${output}`);
  const outcomes: Outcome[] = JSON.parse(readFileSync(report, 'utf8'));
  const missing = files.filter((file) => !outcomes.some(({ test }) => test.startsWith(file)));
  return [...outcomes, ...missing.map((test): Outcome => ({ test, kind: 'not-run' }))];
}
