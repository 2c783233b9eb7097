import { PassThrough } from 'node:stream';
import { beforeEach, expect, test } from 'vitest';
import { waitForEveryNode } from '../../../test/support/fakes/patient-status.ts';
import { useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { ClusterClient } from '../../toolkit/client/client.ts';
import { watchStatus } from './status.ts';

const { node, run } = useScriptedNode();
beforeEach(waitForEveryNode);

test('status shows the nodes and their alarms', async () => {
  const status = await run(['status']);
  expect(status.code).toBe(1);
  expect(status.out).toContain('1 of 2 nodes up');
  expect(status.out).toContain('! n1: disk is 95 % full');
  expect(status.out).toContain('! n2: request failed');
  expect(status.out).toMatch(/synced +leads +certificate\n(.|\n)*12 +200d/);
  expect((await run(['status', '--json'])).json()).toMatchObject({
    healthy: false,
    nodes: [{ gauges: { stored_bytes: 7 }, sees: [{ id: 'n2', state: 'failed', phi: 9.5 }] }, { sees: [] }],
  });
  // The clock skew from before the failure is not shown.
  expect(status.out).toMatch(/n1 sees +failed 9\.5\n/);
  expect(status.out).toContain('! n2 is failed (seen by n1)\n');
});

test('status --watch continues if no node responds, and returns the last exit code', async () => {
  const printed: string[] = [];
  const terminal = {
    stdin: new PassThrough(),
    out: (text: string | Uint8Array) => void printed.push(String(text)),
    err: (text: string) => void printed.push(text),
    outIsTerminal: false,
    errIsTerminal: false,
    columns: 100,
    environment: {},
  };
  const flags = { endpoint: [node.endpoint], timeout: '30s', json: true };
  const client = new ClusterClient([node.endpoint], { timeoutMs: 30_000 });
  expect(await watchStatus(client, flags, terminal, { intervalMs: 1, rounds: 2 })).toBe(1);
  client.close();
  expect(printed.map((line) => JSON.parse(line).clusterId)).toEqual(['c', 'c']);
  printed.length = 0;
  const lost = new ClusterClient(['127.0.0.1:1'], { timeoutMs: 30_000 });
  expect(await watchStatus(lost, flags, terminal, { intervalMs: 1, rounds: 2 })).toBe(1);
  lost.close();
  expect(printed.map((line) => JSON.parse(line).error.code)).toEqual(['UNAVAILABLE', 'UNAVAILABLE']);
});
