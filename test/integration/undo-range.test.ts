/**
 * After a wrong range deletion, one command restores every key while another client keeps writing. To run the test with more keys, set
 * `KINDRED_UNDO_KEYS=100000`.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { forEachConcurrently } from '../../src/env/async.ts';
import { ScanRequest_Content } from '../../src/gen/kindred/v1/kv.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const count = Number(process.env['KINDRED_UNDO_KEYS'] ?? 2_000);
const policies = ['siblings', 'last-write-wins', 'linearizable'];
const options = { timeout: 120_000 + 10 * count };
const nameOf = (number: number): string => `app/${String(number).padStart(7, '0')}`;

let cluster: LocalNodes;

beforeAll(async () => {
  const buckets = policies.map((name) => ({ name, conflict_policy: name, history: 20 }));
  cluster = await startLocalNodes(3, { buckets: [{ name: 'default' }, ...buckets] });
});
afterAll(() => cluster.stop());

function kindred(line: string, outTaken?: () => Promise<void>): Promise<CommandResult> {
  const endpoints = cluster.nodes.map(({ address }) => address).join();
  return runCommandLine(endpoints, line.split(' '), outTaken && { outTaken });
}

test.for(policies)('%s', options, async (bucket, { annotate }) => {
  const { keyValue } = (cluster.nodes[1] as LocalNode).clients;
  const expected = new Map<string, string>();
  const put = async (name: string, value: string): Promise<void> => {
    await keyValue.put({ key: { bucket, key: Buffer.from(name) }, value: { data: Buffer.from(value) } });
    expected.set(name, value);
  };
  const names = Array.from({ length: count }, (_, number) => nameOf(number));
  await forEachConcurrently(names, 64, (name) => put(name, `saved ${name}`.padEnd(100, '.')));
  expect((await kindred(`delete -b ${bucket} --prefix app/`)).out).toBe(`${count} keys deleted\n`);
  await put(nameOf(0), 'written before the revert');
  await put('app/new', 'created before the revert');

  let isWriting = true;
  const raced = new Set<string>();
  const writing = (async () => {
    for (let step = 1; isWriting; step++) {
      const name = nameOf((step * 7_919) % count);
      raced.add(name);
      await put(name, `written during the revert ${step}`);
    }
  })();
  const startedMs = performance.now();
  // The first key that the command lists is the one that was written before the revert.
  const interrupt = async (): Promise<void> => void process.emit('SIGINT');
  const first = await kindred(
    `revert -b ${bucket} --prefix app/ --to 1d --deletions-only --confirm ${bucket}`,
    interrupt,
  );
  const [, rest = ''] = /^interrupted\. To finish the revert: kindred (.*--resume.*)$/m.exec(first.err) ?? [];
  expect([first.code, rest], first.err).toEqual([1, expect.stringContaining('--written-before')]);
  const second = await kindred(rest);
  await annotate(`${bucket}: ${count} keys in ${Math.round(performance.now() - startedMs)} ms`);
  isWriting = false;
  await writing;
  expect([second.code, second.err]).toEqual([0, '']);

  const found = new Map<string, string>();
  const scan = keyValue.scan({ range: { bucket }, content: ScanRequest_Content.CONTENT_VERSIONS });
  for await (const { rows } of scan)
    for (const { key, result } of rows) {
      const name = Buffer.from(key?.key ?? []).toString();
      const values =
        result?.versions.map(({ body }) =>
          body?.$case === 'value' ? Buffer.from(body.value.data).toString() : '',
        ) ?? [];
      // A put that races with the restored value becomes its sibling.
      const isRace = bucket === 'siblings' && raced.has(name) && values.length === 2;
      found.set(name, (isRace ? values.filter((value) => !value.startsWith('saved')) : values).join());
    }
  expect([...expected].filter(([name, value]) => found.get(name) !== value)).toEqual([]);
  expect(found.size).toBe(count + 1);
});
