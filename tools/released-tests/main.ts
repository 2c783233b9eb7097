/**
 * Runs the tests of the previous release, unchanged and with its clients, against the current server. It requires the Git history.
 *
 *     npm run compatibility -- conformance                 run the conformance cases with all clients
 *     npm run compatibility -- conformance --client go     run them with one client (repeatable)
 *     npm run compatibility -- acceptance                  run the black-box acceptance tests
 *     npm run compatibility -- acceptance --list           list their files, and the reasons for leaving out the others
 *     npm run compatibility -- acceptance --only http      run the files, cases or programs whose names contain the text
 *     npm run compatibility -- programs                    compare the results of programs.ts with those of the release's server
 */
import { join } from 'node:path';
import { parseArgs, stripVTControlCharacters } from 'node:util';
import { languages } from '../../clients/conformance/languages.ts';
import { root } from '../command.ts';
import { extractFromRelease, previousCommit, previousRelease } from '../releases.ts';
import { candidatesIn, runAcceptance } from './acceptance.ts';
import { withCurrentServer } from './checkout.ts';
import { runConformance } from './conformance.ts';
import { expectedDifferences } from './expected-differences.ts';
import type { Outcome } from './outcome.ts';
import { comparePrograms } from './programs.ts';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    client: { type: 'string', multiple: true, default: [...languages] },
    only: { type: 'string', default: '' },
    list: { type: 'boolean', default: false },
  },
});

function oneOf<Name extends string>(names: readonly Name[], text: string | undefined): Name {
  const name = names.find((each) => each === text);
  if (name === undefined) throw new Error(`specify one of ${names.join(', ')}`);
  return name;
}

const part = oneOf(options.list ? ['acceptance'] : ['conformance', 'acceptance', 'programs'], positionals[0]);
const clients = options.client.map((client) => oneOf(languages, client));
const say = (line: string): boolean => process.stdout.write(`${line}\n`);
process.env['NODE_COMPILE_CACHE'] ??= join(root, 'node_modules/.cache/compiled');

async function list(): Promise<void> {
  await using extracted = await extractFromRelease(previousCommit, ['test', 'clients/typescript']);
  for (const { file, exclusion } of candidatesIn(extracted.path))
    say(exclusion === undefined ? file : `(${file} ${exclusion})`);
}

async function run(): Promise<Outcome[]> {
  if (part === 'programs') return await comparePrograms(options.only);
  await using checkout = await withCurrentServer();
  return part === 'acceptance'
    ? await runAcceptance(checkout.path, options.only)
    : await runConformance(checkout.path, clients, options.only);
}

function problemOf(outcome: Outcome): string[] {
  const name = outcome.client === undefined ? outcome.test : `${outcome.test} (${outcome.client})`;
  const expected = expectedDifferences[outcome.test];
  switch (outcome.kind) {
    case 'not-run':
      return [`NOT RUN ${name}`];
    case 'passed':
      return expected === undefined ? [] : [`PASSED ${name}, although it is listed as a difference`];
    case 'failed':
      return expected?.test(stripVTControlCharacters(outcome.failure))
        ? []
        : [`BREAK ${name}\n${outcome.failure}`];
  }
}

async function check(): Promise<void> {
  const outcomes = await run();
  const problems = outcomes.length === 0 ? ['No test ran.'] : outcomes.flatMap(problemOf);
  for (const problem of problems) say(problem.replaceAll('\n', '\n  '));
  const passed = outcomes.filter(({ kind }) => kind === 'passed').length;
  const seconds = Math.round(process.uptime());
  say(
    `${previousRelease} ${part}: ${passed} of ${outcomes.length} passed in ${seconds} s. Problems: ${problems.length}.`,
  );
  if (problems.length > 0) process.exitCode = 1;
}

await (options.list ? list() : check());
