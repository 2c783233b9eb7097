import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';

const { run } = useScriptedNode();

test('server prints its configuration, and rejects an invalid one with exit code 2', async () => {
  const good = await run(['server', '--print-config', '--set', 'timeouts.drain_ms=7', '--data', '/d'], {
    environment: { KINDRED_LOG_LEVEL: 'warn' },
  });
  expect(good.code).toBe(0);
  expect(good.json()).toMatchObject({
    timeouts: { drain_ms: 7 },
    storage: { path: '/d' },
    log: { level: 'warn' },
  });
  // The output is a valid configuration file.
  const folder = mkdtempSync(join(tmpdir(), 'kindred-print-config-'));
  try {
    writeFileSync(join(folder, 'printed.yaml'), good.out);
    const again = await run(['server', '--print-config', '--config', join(folder, 'printed.yaml')]);
    expect([again.err, again.out]).toEqual(['', good.out]);
  } finally {
    rmSync(folder, { recursive: true });
  }
  expect((await run(['server', '--print-agreement', '--node', 'x'])).json()).toMatchObject({
    members: [{ id: 'x' }],
  });
  const bad = await run(['server', '--set', 'timeouts.drain=7', '--config', '/nowhere.yaml']);
  expect(bad.code).toBe(2);
  expect(bad.err).toContain('/nowhere.yaml: cannot be read');
  expect((await run(['server', '--set', 'timeouts.drain=7'])).err).toContain(
    'there is no field timeouts.drain',
  );
});

test('server prints the shared settings without being told which member it is', async () => {
  const members = ['--member', 'a@10.0.0.1#2', '--member', 'b@10.0.0.2'];
  const { code, out } = await run(['server', '--print-agreement', ...members]);
  expect([code, out]).toEqual([
    0,
    (await run(['server', '--print-agreement', '--node', 'b', ...members])).out,
  ]);
  expect((await run(['server', '--print-config', ...members])).code).toBe(2);
});

test("server doesn't run the nodes of a host when it should only print", async () => {
  const { code, err } = await run(['server', '--print-config', '--nodes', 'n1,n1']);
  expect([code, err]).toEqual([2, expect.stringContaining('use --node instead of --nodes')]);
});

test.for([
  ['standalone', []],
  ['standalone', ['--shards', '2']],
  ['existing', ['--member', 'n1@127.0.0.1']],
  ['existing', ['--member', 'n1@127.0.0.1', '--shards', '2']],
  ['existing', ['--member', 'n4@127.0.0.1', '--join', '127.0.0.2']],
  ['new', ['--set', 'initial_cluster_state=new', '--shards', '2']],
] as const)('the initial cluster state is %s with the flags %j', async ([state, flags]) => {
  const printed = await run(['server', '--print-config', ...flags]);
  expect(printed.json()).toMatchObject({ initial_cluster_state: state });
});

test('a node with other members cannot be standalone', async () => {
  const members = ['--node', 'a', '--member', 'a@127.0.0.1', '--member', 'b@127.0.0.2'];
  const { code, err } = await run(['server', ...members, '--set', 'initial_cluster_state=standalone']);
  expect([code, err]).toEqual([2, expect.stringContaining('is standalone, but this node has other members')]);
});
