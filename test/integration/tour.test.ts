/**
 * Runs the examples of the README, "Get started" and "Concepts" against one `kindred dev` cluster, and compares their output with the pages.
 * Only the ports differ, and programs use the client's source instead of an installed package. The grpcurl examples are skipped if grpcurl
 * is not on the PATH.
 *
 * @module-tag slow
 */

import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { Bindings, mismatch, type TranscriptStep, transcriptOf } from '../support/docs/transcript.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
/** The first page prints dots, which are as wide as it shows them only in a new cluster. The last two pages kill a node. */
const pages = [
  'docs/concepts/versions-and-siblings.md',
  'docs/concepts/partitions-and-replicas.md',
  'docs/concepts/consistency.md',
  'docs/concepts/bucket-types.md',
  'README.md',
  'docs/get-started/quickstart.md',
  'docs/get-started/first-application.md',
].map((file) => ({ file, text: readFileSync(join(root, file), 'utf8') }));
const readme = readFileSync(`${root}/README.md`, 'utf8');
const hasGrpcurl = (process.env['PATH'] ?? '')
  .split(delimiter)
  .some((folder) => existsSync(join(folder, 'grpcurl')));

let project: string;
let portBase: number;
let cluster: Conversation;
let shell: Conversation;
const bindings = new Bindings();
let marks = 0;

beforeAll(async () => {
  portBase = await freePortBase(3);
  project = saveProjectFiles();
  const args = ['src/main.ts', 'dev', '--ephemeral', '--commands', '--port-base', String(portBase)];
  cluster = new Conversation(process.execPath, args, { NO_COLOR: '1' });
  await cluster.until((line) => line.startsWith('Kindred is ready'), 0);
  shell = new Conversation('bash', ['--norc'], {
    KINDRED_ENDPOINT: `127.0.0.1:${portBase}`,
    NO_COLOR: '1',
    npm_config_loglevel: 'error',
    npm_config_update_notifier: 'false',
  });
});

afterAll(async () => {
  await shell.end('SIGKILL');
  await cluster.end('SIGTERM');
  rmSync(project, { recursive: true });
});

describe.each(pages)('$file', ({ text }) => {
  // A page without examples fails, because Vitest rejects an empty suite.
  for (const step of transcriptOf(text)) {
    test.skipIf(step.command.startsWith('grpcurl') && !hasGrpcurl)(`line ${step.line}`, async () => {
      if (step.prompt === 'cluster') await runInCluster(step);
      else await runInShell(step);
    });
  }
});

test('the pages of the clients start the same cluster, and name the line that says it is ready', () => {
  const ready = cluster.lines.find((line) => line.startsWith('Kindred is ready'));
  const clients = globSync('clients/*/README.md', { cwd: root }).filter(
    (file) => !/conformance|recipes/.test(file),
  );
  expect(clients).toHaveLength(5);
  for (const file of clients) {
    const text = readFileSync(join(root, file), 'utf8');
    expect(text, file).toContain('```sh\nnpm ci && npm start\n```');
    expect(text, file).toContain(`\`${ready}\``);
  }
});

test('the two commands are scripts of package.json', () => {
  const { scripts } = JSON.parse(readFileSync(`${root}/package.json`, 'utf8')) as {
    scripts: Record<string, string>;
  };
  expect(readme).toContain('\nnpm ci && npm start\n');
  expect(readme).toContain('\nnpm ci && npm test\n');
  // `exec`: a signal to npm reaches the cluster, and not only the shell between them.
  expect(scripts['start']).toBe('exec node src/main.ts dev');
  expect(scripts['test']).toBeDefined();
});

/** Saves each JavaScript block under the file name in its first line, and returns the directory. */
function saveProjectFiles(): string {
  const directory = mkdtempSync(join(tmpdir(), 'kindred-tour-'));
  writeFileSync(join(directory, 'package.json'), '{"type": "module"}');
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  for (const { file, text } of pages) {
    for (const [, code = ''] of text.matchAll(/^```js\n(.*?)^```$/gms)) {
      const name = /^\/\/ (\w+\.js)\n/.exec(code)?.[1];
      if (name === undefined) throw new Error(`${file}: a JavaScript block must start with its file name`);
      writeFileSync(join(directory, name), toCluster(code));
    }
  }
  return directory;
}

/** The page has the default ports, the cluster others. */
function toCluster(text: string): string {
  return text.replaceAll(
    /127\.0\.0\.1:74(\d\d)\b/g,
    (_, last: string) => `127.0.0.1:${portBase + Number(last)}`,
  );
}

function toPage(text: string): string {
  return text.replaceAll(/127\.0\.0\.1:(\d+)/g, (whole, port: string) => {
    const index = Number(port) - portBase;
    return index >= 0 && index < 100 ? `127.0.0.1:${7400 + index}` : whole;
  });
}

async function runInShell(step: TranscriptStep): Promise<void> {
  const from = shell.lines.length;
  const mark = `end-of-command-${++marks}`;
  const command = toCluster(bindings.apply(step.command)).replace(
    /^node /,
    `'${process.execPath}' --conditions=@kindred/source '${project}'/`,
  );
  // The mark gets a line of its own, though a value need not end in one.
  shell.say(`{ ${command}\n} 2>&1 </dev/null; printf '\\n%s\\n' ${mark}`);
  const printed = await shell.until((line) => line === mark, from);
  const output = toPage(printed.join('\n')).trimEnd();
  const problem = mismatch(step.expected, output, bindings);
  const log = cluster.lines.filter((line) => /ERROR|FATAL/.test(line)).slice(-5);
  expect(problem, [step.command, 'printed:', output, 'log of the nodes:', ...log].join('\n')).toBeUndefined();
}

/** Every expected line comes, in order; the log of the nodes may come between. */
async function runInCluster(step: TranscriptStep): Promise<void> {
  let from = cluster.lines.length;
  cluster.say(step.command);
  for (const expected of step.expected) {
    from += (await cluster.until((line) => line === expected, from)).length + 1;
  }
}
