/**
 * Starts three nodes on one computer as docs/operating/running.md describes. Then runs the examples of the pages about monitoring,
 * backups and imports against them, in order.
 *
 * @module-tag slow
 */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { shellCommand } from '../../src/core/shell-words.ts';
import { root } from '../../tools/command.ts';
import { program } from '../support/clusters/program.ts';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const read = (page: string): string => readFileSync(join(root, 'docs', page), 'utf8');
const steps = [
  'operating/monitoring.md',
  'operating/backup.md',
  'reference/backups.md',
  'internals/storage-format.md',
  'operating/import.md',
].flatMap((page) => transcriptOf(read(page)).map((step) => ({ page, ...step })));
const [, config = '', init = '', command = ''] =
  /^## Try it on one computer\n.*?```yaml\n(.*?)```.*?`(kindred cluster init)`.*?```sh\n(.*?)\n```/ms.exec(
    read('operating/running.md'),
  ) ?? [];
/** The page tells the reader to start an empty cluster before this step. */
const restoreIntoNewCluster = steps.find(({ command }) => /restore --repo \S+ -e /.test(command));
const files = mkdtempSync(join(tmpdir(), 'kindred-page-files-'));
const startCluster = (): Promise<PageExamples> =>
  PageExamples.start({ nodes: 3, data: './data', server: { config, command, init } });
/** The page's label for the lost cluster. The real one is random. */
const pageLabel = 'dev/3fa9c2d1';
let examples: PageExamples;
let lostLabel: string | undefined;

const inAnHour = Math.round(Date.now() / 1000) + 3600;
/** The output of the other databases' commands in the import guide. */
const sources: Readonly<Record<string, readonly object[]>> = {
  'aws dynamodb scan --table-name Sessions': [
    { Items: [{ token: { S: 'a' } }, { token: { S: 'b' }, ttl: { N: `${inAnHour}` } }] },
  ],
  'aws dynamodb scan --table-name Orders': [
    { Items: ['12', '9'].map((N) => ({ customerId: { S: 'ann' }, orderId: { N } })) },
  ],
  "etcdctl get '' --prefix -w json": [{ header: { cluster_id: 1 }, kvs: [{ key: 'YQ==', value: 'MQ==' }] }],
  'consul kv export': [[{ key: 'app/color', flags: 0, value: 'Ymx1ZQ==' }]],
  'mongoexport --db shop --collection carts': [
    { _id: { $oid: '5f' }, expireAt: { $date: new Date(inAnHour * 1000) } },
  ],
  'redis-dump': [-1, 60].map((ttl) => ({ db: 0, key: `r${ttl}`, ttl, type: 'string', value: 'x', size: 1 })),
};

function withSource(command: string): string {
  return command.replace(/^(?!zcat ).*(?= \| kindred import)/, (source) => {
    const documents = sources[source];
    if (documents === undefined) throw new Error(`there is no sample output for "${source}"`);
    return shellCommand(['printf', '%s\\n', ...documents.map((document) => JSON.stringify(document))]);
  });
}

function newestLabel(): string {
  const list = [program, 'restore', '--repo', join(files, 'backups/repository'), '--list', '--json'];
  const env = { ...process.env, KINDRED_BACKUP_KEY_FILE: join(files, 'backup.key') };
  return JSON.parse(execFileSync(process.execPath, list, { env, encoding: 'utf8' })).backups[0].clusterLabel;
}

beforeAll(async () => {
  examples = await startCluster();
});
afterAll(async () => {
  await examples.stop();
  rmSync(files, { recursive: true });
});

test('the pages include examples of status, backup, restore, export and import', () => {
  const commands = steps.map(({ command }) => command).join('\n');
  for (const name of ['status', 'backup', 'restore', 'export', 'import'])
    expect(commands).toContain(`kindred ${name}`);
  for (const option of ['--list', '--settings', '--check', `--take-over ${pageLabel}`])
    expect(commands).toContain(`/repository ${option}`);
  expect(restoreIntoNewCluster).toBeDefined();
});

test.each(steps.map((step) => [step.page, step.line, step] as const))('%s:%i', async (_page, _line, step) => {
  if (step === restoreIntoNewCluster) {
    await examples.stop();
    examples = await startCluster();
    // The reader keeps the same terminal, but the new cluster comes with a new shell.
    const command = `export KINDRED_BACKUP_KEY_FILE=${files}/backup.key`;
    await examples.run({ ...step, command, expected: [] });
  }
  if (step.expected.some((line) => line.includes(pageLabel))) lostLabel ??= newestLabel();
  const relocate = (text: string): string =>
    text.replaceAll('/tmp/', `${files}/`).replaceAll(pageLabel, lostLabel ?? pageLabel);
  await examples.run({
    ...step,
    command: relocate(withSource(step.command)),
    expected: step.expected.map(relocate),
  });
});
