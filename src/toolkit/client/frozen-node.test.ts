import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { type CallContext, Status } from 'nice-grpc';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Monitor } from '../../../clients/typescript/src/monitor.ts';
import { reject, ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import {
  GetRequest,
  KeyValueServiceDefinition as KeyValue,
  PutRequest,
  ScanRequest,
} from '../../gen/kindred/v1/kv.ts';
import { ProbeServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ErrorReason, type WriteOptions, WriteOutcome } from '../../gen/kindred/v1/types.ts';
import { ClusterClient } from './client.ts';
import { resumedScan } from './resumed-stream.ts';

const request = PutRequest.create({ options: { requestId: new Uint8Array(16) } });
const never = new Promise<never>(() => undefined);

/** Starts a node that records the options of its puts. If `onPut` hangs, so do later probes. */
async function nodeOf(clockMicros: number | undefined, onPut: (call: CallContext) => object = () => ({})) {
  const puts: (WriteOptions | undefined)[] = [];
  let response: object = {};
  const server = new ScriptedServer([KeyValue, ProbeServiceDefinition], {
    probe: () => (response === never ? never : { clockMicros }),
    get: () => ({}),
    put: ({ options }: PutRequest, call: CallContext) => {
      puts.push(options);
      response = onPut(call);
      return response;
    },
    async *scan() {
      yield await Promise.resolve({ done: true });
    },
  });
  await server.listen();
  onTestFinished(() => server.close());
  return { address: server.address, puts };
}

function clientOf(nodes: readonly { address: string }[], timeoutMs = 3_600_000): ClusterClient {
  const client = new ClusterClient(
    nodes.map(({ address }) => address),
    { timeoutMs },
  );
  onTestFinished(() => client.close());
  return client;
}

describe('a command with a frozen node', { tags: 'slow' }, () => {
  test.each<[string, (client: ClusterClient) => Promise<unknown>]>([
    ['reads', (client) => client.query(KeyValue, 'get', GetRequest.create())],
    ['writes', (client) => client.mutate(KeyValue, 'put', request)],
    [
      'sends a write that is waiting for its connection',
      (client) => {
        // On a busy machine, the first probe can time out before the endpoint is ejected.
        vi.spyOn(client.monitor as Monitor, 'rejects').mockResolvedValue(false);
        return client.writeOnce((node) => node.call(KeyValue, 'put', PutRequest.create()));
      },
    ],
    [
      'scans',
      (client) => Array.fromAsync(resumedScan(client, ScanRequest.create(), new AbortController().signal)),
    ],
  ])('%s elsewhere if the node was frozen from the start, and leaves no socket open', async (_, call) => {
    let timedOut = 0;
    const frozen = createServer((socket) => socket.resume().on('end', () => timedOut++));
    await once(frozen.listen(0, '127.0.0.1'), 'listening');
    const address = `127.0.0.1:${(frozen.address() as AddressInfo).port}`;
    const client = clientOf([{ address }, await nodeOf(undefined)]);
    // A garbage collection must not drop the listener that ends the wait for the connection.
    setFlagsFromString('--expose-gc');
    const collection = setTimeout(runInNewContext('gc'), 200);
    onTestFinished(() => clearTimeout(collection));
    await call(client);
    expect(timedOut).toBe(0);
    expect([...client.candidates()].at(-1)).toBe(address);
    client.close();
    await once(frozen.close(), 'close');
  });

  test('resends a put after its start deadline', async () => {
    const [frozen, healthy] = [await nodeOf(1, () => never), await nodeOf(1)];
    await clientOf([frozen, healthy]).mutate(KeyValue, 'put', request);
    const startAfterMicros = frozen.puts[0]?.startByMicros;
    expect(startAfterMicros).toBeGreaterThan(400_000);
    expect(healthy.puts).toMatchObject([{ retry: true, startAfterMicros }]);
  });

  test("doesn't resend a put if the nodes report no clock", async () => {
    const [frozen, healthy] = [await nodeOf(undefined, () => never), await nodeOf(undefined)];
    const put = clientOf([frozen, healthy], 2000).mutate(KeyValue, 'put', request);
    await expect(put).rejects.toMatchObject({ outcome: 'unknown' });
    expect(healthy.puts).toEqual([]);
  });

  test('retries a late write on the same node, without a start deadline', async () => {
    const detail = {
      reason: ErrorReason.ERROR_REASON_LATE_WRITE,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    };
    let calls = 0;
    const node = await nodeOf(1, (call) =>
      ++calls === 1 ? reject(call, Status.UNAVAILABLE, 'late', detail) : {},
    );
    await clientOf([node, await nodeOf(1)]).mutate(KeyValue, 'put', request);
    expect(node.puts.map((options) => options?.startByMicros !== undefined)).toEqual([true, false]);
  });
});
