import { Status as Code, ServerError } from 'nice-grpc';
import { expect, test } from 'vitest';
import { bytes, CONTEXT, CONTEXT_TEXT, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { BlindWrite, Durability, Handoff } from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();

test('put sends all options and a request ID, and prints the context', async () => {
  const result = await run([
    'put',
    'k',
    'v',
    '--ttl',
    '1500ms',
    '--durability',
    'sync-one',
    '--handoff',
    'sloppy',
    '--replicas',
    '2',
    '--content-type',
    'text/plain',
    '--metadata',
    'a=b=c',
    '--blind',
    'reject',
    '--request-id',
    '00112233-4455-6677-8899-aabbccddeeff',
  ]);
  expect([result.code, result.out, result.err]).toEqual([0, `${CONTEXT_TEXT}\n`, '']);
  expect(node.asked.puts[0]).toEqual({
    key: { bucket: 'default', key: bytes('k') },
    value: { data: bytes('v'), contentType: 'text/plain', metadata: { a: 'b=c' } },
    causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_REJECT },
    expiry: { $case: 'ttl', value: { seconds: 1, nanos: 500_000_000 } },
    options: {
      strength: { $case: 'replicas', value: 2 },
      handoff: Handoff.HANDOFF_SLOPPY,
      durability: Durability.DURABILITY_SYNC_ONE,
      requestId: new Uint8Array(Buffer.from('00112233445566778899aabbccddeeff', 'hex')),
      retry: true,
    },
  });
});

test('conditional writes', async () => {
  node.responses.put = ({ condition }) =>
    condition?.test?.$case === 'revision' ? { applied: false, revision: 7 } : { applied: true };
  const rejected = await run(['put', 'k', 'v', '--if-revision', '5']);
  expect([rejected.code, rejected.err]).toEqual([
    1,
    'the condition failed, so nothing was written: the key is at revision 7\n',
  ]);
  await run(['put', 'k', 'v', '--if-absent']);
  await run(['put', 'k', 'v', '--if-present']);
  await run(['put', 'k', 'v', '--if-value', 'old']);
  expect(node.asked.puts.map(({ condition }) => condition?.test)).toEqual([
    { $case: 'revision', value: 5 },
    { $case: 'absent', value: true },
    { $case: 'present', value: true },
    { $case: 'data', value: bytes('old') },
  ]);
  expect((await run(['delete', 'k', '--if-absent', '--if-present'])).code).toBe(2);
});

test('put takes the value from standard input, byte for byte, and supersedes a context', async () => {
  const data = new Uint8Array([0, 255, 10]);
  expect((await run(['put', 'k', '-', '-c', CONTEXT_TEXT], { input: data })).code).toBe(0);
  expect(node.asked.puts[0]?.value?.data).toEqual(data);
  expect(node.asked.puts[0]?.causality).toEqual({ $case: 'context', value: CONTEXT });
  expect(node.asked.puts[0]?.options?.requestId).toHaveLength(16);
  await run(['put', 'k', '-', '--keep-ttl'], { input: 'piped' });
  expect(node.asked.puts[1]?.value?.data).toEqual(bytes('piped'));
  expect(node.asked.puts[1]?.expiry).toEqual({ $case: 'keepExpiry', value: true });
});

test('delete and touch', async () => {
  expect((await run(['delete', 'k', '--context', CONTEXT_TEXT])).code).toBe(0);
  expect(node.asked.deletes[0]?.causality).toEqual({ $case: 'context', value: CONTEXT });
  const absent = await run(['touch', 'k', '--never']);
  expect([absent.code, absent.err]).toEqual([4, 'absent: nothing to touch\n']);
  expect((await run(['touch', 'k', '--ttl', '1h', '-c', CONTEXT_TEXT, '--json'])).json()).toMatchObject({
    applied: true,
  });
  expect(node.asked.touches.map((request) => request.expiry?.$case)).toEqual(['never', 'ttl']);
});

test('rejects a value above the hard limit locally, and reports a request that gRPC rejects as not applied', async () => {
  const big = new Uint8Array(1024 * 1024 + 1);
  const here = await run(['put', 'k', '-'], { input: big });
  expect(here.code).toBe(1);
  expect(here.err).toContain('VALUE: 1,048,577 bytes; the limit is 1,048,576 bytes');
  expect(here.err).toContain('NOT APPLIED');
  expect(here.err).toContain('TOO_LARGE');
  expect(node.asked.puts).toEqual([]);
  const largest = await run(['put', 'k', '--file', '-'], { input: big.subarray(1) });
  expect([largest.code, node.asked.puts[0]?.value?.data.length]).toEqual([0, 1024 * 1024]);
  node.failure = () => {
    throw new ServerError(Code.RESOURCE_EXHAUSTED, 'Received message larger than max (20000044 vs 5242880)');
  };
  const there = await run(['put', 'k', 'v', '--json']);
  expect(there.code).toBe(1);
  expect(there.json()).toMatchObject({ error: { reason: 'TOO_LARGE', outcome: 'not-applied' } });
  // With the client's own limit, the message refers to the response, so the write may have been applied.
  node.failure = () => {
    throw new ServerError(
      Code.RESOURCE_EXHAUSTED,
      'Received message larger than max (3000000000 vs 2147483647)',
    );
  };
  expect((await run(['put', 'k', 'v'])).code).toBe(3);
});

test('put reads line-wrapped base64 and hex from standard input', async () => {
  await run(['put', 'aGk=', '-', '--base64'], { input: 'aGVs\nbG8=\n' });
  await run(['put', '6869', '-', '--hex'], { input: '6865\r\n6c6c6f\r\n' });
  expect(node.asked.puts.map((put) => put.value?.data)).toEqual([bytes('hello'), bytes('hello')]);
});
