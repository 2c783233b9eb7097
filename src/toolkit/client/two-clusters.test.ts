// @module-tag gate

import { expect, onTestFinished, test } from 'vitest';
import { startLocalNodes } from '../../../test/support/clusters/local-nodes.ts';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';

test('a command uses the cluster that most endpoints belong to, and fails without a majority', async () => {
  const start = async (): Promise<string> => {
    const cluster = await startLocalNodes(1, { cluster: { partitions: 8 } });
    onTestFinished(() => cluster.stop());
    return cluster.node('n1').address;
  };
  const [own, other] = [await start(), await start()];
  const alias = own.replace('127.0.0.1', 'localhost');
  const both = expect.stringMatching(`cluster \\w+ at ${other}; cluster \\w+ at ${own}`);

  const tied = await runCommandLine(`${other},${own}`, ['put', 'k', 'v', '--json']);
  expect(JSON.parse(tied.out).error).toMatchObject({ outcome: 'not-applied', message: both });
  const status = await runCommandLine(`${other},${own}`, ['status']);
  expect(status).toMatchObject({ code: 1, err: both });
  expect(status.err).toContain('what to do: run kindred status with each endpoint alone');

  expect((await runCommandLine(`${other},${own},${alias}`, ['put', 'k', 'v'])).code).toBe(0);
  expect((await runCommandLine(own, ['count'])).out).toBe('1\n');
  expect((await runCommandLine(other, ['count'])).out).toBe('0\n');
  expect(await runCommandLine(`${other},${own},${alias}`, ['status'])).toMatchObject({
    code: 1,
    out: both,
    err: both,
  });
});
