/**
 * `kindred dev` runs client commands at its prompt, and starts again after membership changes.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { tolerantFlags } from '../support/clusters/tolerant-settings.ts';
import { Conversation } from '../support/docs/conversation.ts';

/** Returns a function that starts `kindred dev`, always on the same folder and ports. */
async function devFolder(nodes: number): Promise<(...flags: string[]) => Promise<Conversation>> {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-dev-restart-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const portBase = String(await freePortBase(nodes + 2));
  const args = ['dev', '--commands', '--nodes', String(nodes), '--data', folder, '--port-base', portBase];
  return async (...flags) => {
    const dev = new Conversation(process.execPath, [program, ...args, ...tolerantFlags, ...flags], {
      NO_COLOR: '1',
    });
    onTestFinished(() => dev.end('SIGTERM'));
    await dev.until((line) => line.startsWith('Here:'), 0);
    return dev;
  };
}

/** Types a line, and returns the first line of output that matches. */
async function type(dev: Conversation, line: string, expected: RegExp): Promise<string> {
  const from = dev.lines.length;
  dev.say(line);
  const before = await dev.until((printed) => expected.test(printed), from);
  return dev.lines[from + before.length] as string;
}

test('the prompt runs client commands in order, and the folder remembers --secure and a new bucket', async () => {
  const start = await devFolder(1);
  const first = await start('--secure');
  first.say('bucket create carts');
  first.say(`set "ann's cart" {"milk":1} -b carts`);
  await type(first, 'ls --values -b carts', /^"ann's cart": \{"milk":1\}$/);
  await type(first, 'get missing', /^absent/);
  await type(first, 'cluster status --watch', /^error: --watch would block/);
  // The log's own buffer is smaller than this output.
  const large = 'x'.repeat(700_000);
  first.say(`put a ${large}`);
  first.say(`put b ${large}`);
  first.say('scan --values');
  await type(first, 'bucket list', /^carts/);
  expect(first.lines.filter((line) => line.includes(large))).toHaveLength(2);
  await first.end('SIGTERM');

  const second = await start();
  expect(second.lines).toContain('Kindred is ready: 1 node, with TLS.');
  expect(second.lines.filter((line) => line.includes('in the configuration'))).toEqual([]);
  await type(second, `get "ann's cart" -b carts`, /^\{"milk":1\}$/);
});

test('dev starts again after an interrupted add, and after its founder was removed', async () => {
  const start = await devFolder(1);
  const first = await start();
  first.say('put greeting hello');
  await type(first, 'add', /^map \d+: copying/);
  await first.end('SIGTERM');

  const second = await start();
  expect(second.lines).toContain('Kindred is ready: 2 nodes.');
  await expect
    .poll(() => type(second, 'cluster status', /^cluster dev|^error/), { timeout: 60_000, interval: 500 })
    .toMatch(/is done|no change is under way/);
  const plan = await type(second, 'cluster plan --remove n1', /^plan |^error/);
  await type(second, `cluster apply ${/^plan (\w+)/.exec(plan)?.[1]}`, /^n1 has ended: exit code 0/);
  await second.end('SIGTERM');

  const third = await start();
  expect(third.lines).toContain('Kindred is ready: 1 node.');
  await type(third, 'add', /n3 holds \d+ % of the keys/);
  await type(third, 'get greeting', /^hello$/);
});
