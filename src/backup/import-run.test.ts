/** Tests imports through several nodes, some of which fail. */

import { type AddressInfo, createServer as createSocketServer, type Socket } from 'node:net';
import { createServer, ServerError, Status } from 'nice-grpc';
import { afterEach, expect, test } from 'vitest';
import { ExportServiceDefinition } from '../gen/kindred/v1/export.ts';
import { ClusterClient } from '../toolkit/client/client.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
import { recordBytes } from './record-json.ts';
import type { RecordLine } from './record-lines.ts';

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Accepts connections but never responds. */
async function silentNode(): Promise<string> {
  const sockets: Socket[] = [];
  const server = createSocketServer((socket) => {
    sockets.push(socket);
    socket.on('error', () => {});
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  ends.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** `received` lists the merged keys. With `rejects`, the node rejects every record. It waits for `turn` before it responds. */
async function respondingNode({ rejects = false, turn = async (): Promise<void> => {} } = {}): Promise<{
  readonly endpoint: string;
  readonly received: Set<string>;
}> {
  const received = new Set<string>();
  const server = createServer();
  server.add(ExportServiceDefinition, {
    rewind: () => Promise.reject(new Error('never called')),
    // biome-ignore lint/correctness/useYield: never called
    async *export() {
      throw new ServerError(Status.UNIMPLEMENTED, '');
    },
    async *import(requests) {
      for await (const { records } of requests) {
        if (rejects) throw new ServerError(Status.PERMISSION_DENIED, 'may not write');
        for (const { key } of records) received.add(Buffer.from(key?.key ?? []).toString());
        await turn();
        yield { merged: records.length };
      }
    },
  });
  const endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
  ends.push(() => server.forceShutdown());
  return { endpoint, received };
}

async function* linesOf(records: number): AsyncGenerator<RecordLine, void, undefined> {
  for (let number = 1; number <= records; number++) {
    const key = Buffer.from(`k${number}`).toString('base64');
    yield { text: JSON.stringify({ key: { bucket: 'default', key } }), place: `line ${number}` };
  }
}

/** Imports through a silent node and this endpoint. The import must finish before the silent node's 10 s timeout. */
async function imported(endpoint: string): Promise<ImportTotals> {
  const client = new ClusterClient([await silentNode(), endpoint], { timeoutMs: 5_000 });
  const options = { bucket: undefined, signal: new AbortController().signal, onProgress: () => {} };
  const begunMs = performance.now();
  try {
    return await new ImportRun(client, linesOf(1_200), options).run();
  } finally {
    expect(performance.now() - begunMs).toBeLessThan(9_000);
  }
}

test('sends all records to another node without waiting for a silent one', async () => {
  const { endpoint, received } = await respondingNode();
  const totals = await imported(endpoint);
  expect([received.size, totals.merged, totals.done]).toEqual([1_200, 1_200, 1_200]);
});

test('reports a rejection immediately even if another node is silent', async () => {
  const { endpoint } = await respondingNode({ rejects: true });
  await expect(imported(endpoint)).rejects.toMatchObject({ code: 'PERMISSION_DENIED' });
});

test('keeps all nodes busy until the input ends', async () => {
  // At first, the nodes respond in rounds, so all of them ask for their next chunk at once. A node that gets no more chunks would stall the rest.
  const [nodeCount, rounds] = [3, 5];
  const waiting: (() => void)[] = [];
  let responses = 0;
  const turn = (): Promise<void> =>
    new Promise((resolve) => {
      waiting.push(resolve);
      responses++;
      if (responses % nodeCount === 0 || responses > nodeCount * rounds)
        for (const respond of waiting.splice(0)) respond();
    });
  const nodes = await Promise.all(Array.from({ length: nodeCount }, () => respondingNode({ turn })));
  const client = new ClusterClient(
    nodes.map(({ endpoint }) => endpoint),
    { timeoutMs: 5_000 },
  );
  const options = { bucket: undefined, signal: new AbortController().signal, onProgress: () => {} };
  const share = rounds * 500;
  await new ImportRun(client, linesOf(nodeCount * (share + 1_500)), options).run();
  for (const { received } of nodes) expect(received.size).toBeGreaterThanOrEqual(share);
});

test('sends batches of encoded records, whatever their sizes', async () => {
  const { endpoint, received } = await respondingNode();
  const lines = await Array.fromAsync(linesOf(1_300));
  const records = lines.map(({ text, place }) => ({ bytes: recordBytes(text, undefined), place }));
  async function* batches(): AsyncGenerator<typeof records, void, undefined> {
    yield* [records.slice(0, 1), [], records.slice(1)];
  }
  const options = { bucket: undefined, signal: new AbortController().signal, onProgress: () => {} };
  const totals = await new ImportRun(
    new ClusterClient([endpoint], { timeoutMs: 5_000 }),
    batches(),
    options,
  ).run();
  expect([...received]).toEqual(lines.map((_, at) => `k${at + 1}`));
  expect(totals).toMatchObject({ merged: 1_300, done: 1_300 });
});
