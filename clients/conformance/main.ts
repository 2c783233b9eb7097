/**
 * The client conformance suite. Every client runs the same cases against a real three-node cluster.
 *
 *     npm run conformance                          run every client with an installed toolchain, plus grpcurl, buf curl and ghz
 *     npm run conformance -- --client go           run one client (repeatable)
 *     npm run conformance -- --secure              require TLS and client certificates
 *     npm run conformance -- --case siblings       run the cases whose title contains the text
 *     npm run conformance -- --long                run the long cases instead of the others
 *     npm run conformance -- --require-all         fail if a client is skipped
 *     npm run conformance -- --write               run everything and update the summary in clients/README.md
 *     npm run conformance -- --write A.json ...    update the summary from the output of earlier --json runs
 *     npm run conformance -- --mutate all          plant bugs in the server and check that the suite finds each one
 *     npm run conformance -- --contend 8           measure update latency with this many clients adding to one set
 *     npm run conformance -- --list                list the cases
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { type Group, loadGroups, titleOf } from './case-file.ts';
import { contend, contentionProblem } from './contention.ts';
import { type Language, languages } from './languages.ts';
import { huntMutations } from './mutation-hunt.ts';
import { mutationOf, mutations } from './mutations.ts';
import {
  type CaseResult,
  type ClientResult,
  failuresOf,
  failureText,
  markdownSummary,
  terminalTable,
} from './report.ts';
import { runGenericTools } from './strangers.ts';
import { groupsWith, runClients, startTestee } from './suite.ts';
import type { JsonObject } from './template.ts';
import { TestBed } from './test-bed.ts';
import type { Response } from './testee.ts';

const readme = join(import.meta.dirname, '..', 'README.md');

const { values: options, positionals: files } = parseArgs({
  allowPositionals: true,
  options: {
    client: { type: 'string', multiple: true, default: [] },
    case: { type: 'string', default: '' },
    secure: { type: 'boolean', default: false },
    long: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    mutate: { type: 'string' },
    contend: { type: 'string' },
    list: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
    'require-all': { type: 'boolean', default: false },
  },
});

function say(text: string): void {
  (options.json ? process.stderr : process.stdout).write(text);
}

function chosenClients(): readonly Language[] {
  for (const name of options.client) {
    if (!languages.some((each) => each === name))
      throw new Error(`unknown client "${name}"; valid clients are ${languages.join(', ')}`);
  }
  return languages.filter((each) => options.client.length === 0 || options.client.includes(each));
}

function notify(client: Language, { status, title, ms }: CaseResult): void {
  if (status === 'passed' && !options.verbose) return;
  say(`${status.padEnd(10)} ${client} ${title} (${ms.toFixed(0)} ms)\n`);
}

async function conform(groups: readonly Group[]): Promise<boolean> {
  await using bed = await TestBed.start([], options.secure);
  const cases = groups.flatMap((group) => group.cases);
  const { results, leftOut } = await runClients(chosenClients(), bed, cases, notify);
  if (options.json) process.stdout.write(`${JSON.stringify({ clients: results, leftOut }, null, 2)}\n`);
  else if (results.length > 0) say(`${terminalTable(results, groups)}\n`);
  say(failureText(results, leftOut));
  const isWhole = options.client.length === 0 && options.case === '' && !options.secure && !options.long;
  const strangers = isWhole ? await runGenericTools(bed) : [];
  for (const { tool, status, problem } of strangers) say(`${tool}: ${[status, problem ?? ''].join(' ')}\n`);
  const failed =
    results.some((result) => failuresOf(result).length > 0) ||
    strangers.some(({ status }) => status === 'failed');
  const someLeftOut = leftOut.length > 0 || strangers.some(({ status }) => status === 'left out');
  if (options.write) writeSummary(results, groups, failed);
  if (results.length === 0) say('no client was tested\n');
  return !failed && results.length > 0 && !(options['require-all'] && someLeftOut);
}

/** Measures contention with the clients' default timeouts. */
async function measureContention(clients: number): Promise<boolean> {
  await using bed = await TestBed.start();
  let allRight = true;
  for (const client of chosenClients()) {
    const { testee } = await startTestee(client, bed);
    const set = {
      ask: (operation: JsonObject): Promise<Response> => testee.ask(operation),
      endpoints: bed.names.map((name) => bed.endpoint(name)),
      bucket: 'default',
      key: Buffer.from(`contended by ${client}`).toString('base64'),
      prefix: '',
    };
    // Warm up the connections and JIT compilers.
    await contend(
      { ...set, key: Buffer.from(`warms ${client} up`).toString('base64') },
      { clients, updates: 2 },
    );
    const result = await contend(set, { clients, updates: 10 });
    await testee.end();
    const problem = contentionProblem(result);
    allRight &&= problem === undefined;
    const { latenciesMs, errors, seconds } = result;
    const at = (share: number): string =>
      (latenciesMs[Math.ceil(latenciesMs.length * share) - 1] ?? 0).toFixed(0);
    say(
      `${client}: ${errors.length} of ${latenciesMs.length} updates failed; ms: median ${at(0.5)}, p99 ${at(0.99)}, ` +
        `longest ${at(1)}; ${seconds.toFixed(1)} s total${problem === undefined ? '' : `; ${problem}`}\n`,
    );
  }
  return allRight;
}

const begin = '<!-- conformance: made by npm run conformance -- --write -->';
const end = '<!-- end of conformance -->';

function writeSummary(results: readonly ClientResult[], groups: readonly Group[], failed: boolean): void {
  if (failed || options.case !== '' || options.long || results.length < languages.length) {
    say('the summary is written only if all clients pass all cases\n');
    process.exitCode = 1;
    return;
  }
  const text = readFileSync(readme, 'utf8');
  const from = text.indexOf(begin);
  const to = text.indexOf(end);
  if (from < 0 || to < from) throw new Error(`${readme} lacks the summary markers: ${begin} ... ${end}`);
  const before = text.slice(0, from + begin.length);
  writeFileSync(readme, `${before}\n\n${markdownSummary(results, groups)}\n\n${text.slice(to)}`);
}

/** Reads the results of earlier runs, keeping the last result for each client. */
function readResults(paths: readonly string[]): readonly ClientResult[] {
  const results = paths.flatMap(
    (path) => (JSON.parse(readFileSync(path, 'utf8')) as { clients: readonly ClientResult[] }).clients,
  );
  return languages.flatMap((language) => results.filter(({ client }) => client === language).slice(-1));
}

const groups = groupsWith(loadGroups(options.long), options.case);
if (groups.length === 0) throw new Error(`no case has "${options.case}" in its title`);
if (options.list) {
  for (const { group, about, cases } of groups) {
    say(`${group}: ${about}\n${cases.map((each) => `  ${titleOf(each)}\n`).join('')}`);
  }
} else if (options.write && files.length > 0) {
  const results = readResults(files);
  say(`${terminalTable(results, groups)}\n${failureText(results, [])}`);
  writeSummary(
    results,
    groups,
    results.some((result) => failuresOf(result).length > 0),
  );
} else if (options.mutate !== undefined) {
  const chosen = options.mutate === 'all' ? mutations : [mutationOf(options.mutate)];
  if (!(await huntMutations(chosen, loadGroups(), chosenClients(), say))) process.exitCode = 1;
} else if (options.contend !== undefined) {
  if (!(await measureContention(Number(options.contend)))) process.exitCode = 1;
} else if (!(await conform(groups))) process.exitCode = 1;

// Exit explicitly, because Node's cleanup can spin forever on the handles of reset connections.
await new Promise((resolve) => process.stdout.write('', resolve));
process.exit();
