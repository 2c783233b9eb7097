/**
 * Runs the tests of an earlier release, unchanged and with its clients, against the current server. It requires the Git history.
 *
 *     npm run compatibility -- 0.6.0 conformance                 run the conformance cases with all clients
 *     npm run compatibility -- 0.6.0 conformance --client go     run them with one client (repeatable)
 *     npm run compatibility -- 0.6.0 acceptance                  run the black-box acceptance tests
 *     npm run compatibility -- 0.6.0 acceptance --list           list their files, and the reasons for leaving out the others
 *     npm run compatibility -- 0.6.0 acceptance --only http      run the files, cases or programs whose names contain the text
 *     npm run compatibility -- 0.6.0 programs                    compare the results of programs.ts with those of the release's server
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { languages } from '../../clients/conformance/languages.ts';
import { root } from '../command.ts';
import { extractFromRelease, releaseCommits, releasesWithPortableTests } from '../releases.ts';
import { candidatesIn, runAcceptance } from './acceptance.ts';
import { withCurrentServer } from './checkout.ts';
import { runConformance } from './conformance.ts';
import { expectedDifferences } from './expected-differences.ts';
import { type Outcome, parts, problemsOf } from './outcome.ts';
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

const release = oneOf(releasesWithPortableTests, positionals[0]);
const part = oneOf(options.list ? ['acceptance'] : parts, positionals[1]);
const clients = options.client.map((client) => oneOf(languages, client));
const say = (line: string): boolean => process.stdout.write(`${line}\n`);
process.env['NODE_COMPILE_CACHE'] ??= join(root, 'node_modules/.cache/compiled');

async function list(): Promise<void> {
  await using extracted = await extractFromRelease(releaseCommits[release], ['test', 'clients/typescript']);
  for (const { file, exclusion } of candidatesIn(extracted.path))
    say(exclusion === undefined ? file : `(${file} ${exclusion})`);
}

async function run(): Promise<Outcome[]> {
  if (part === 'programs') return await comparePrograms(release, options.only);
  await using checkout = await withCurrentServer(release);
  return part === 'acceptance'
    ? await runAcceptance(checkout.path, options.only)
    : await runConformance(release, checkout.path, clients, options.only);
}

async function check(): Promise<void> {
  const outcomes = await run();
  const expected = expectedDifferences.filter(
    (listed) =>
      listed.releases.includes(release) &&
      listed.part === part &&
      (options.only === '' || outcomes.some(({ test }) => test === listed.test)),
  );
  for (const { test, kind, why } of expected) say(`Expected (${kind}): ${test}\n  ${why}`);
  const problems = problemsOf(outcomes, expected);
  for (const problem of problems) say(problem.replaceAll('\n', '\n  '));
  const passed = outcomes.filter(({ kind }) => kind === 'passed').length;
  const seconds = Math.round(process.uptime());
  say(
    `${release} ${part}: ${passed} of ${outcomes.length} passed in ${seconds} s. Problems: ${problems.length}.`,
  );
  if (problems.length > 0) process.exitCode = 1;
}

await (options.list ? list() : check());
