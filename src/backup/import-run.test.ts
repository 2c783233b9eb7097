/** Tests imports through several nodes, some of which fail. */

import { type AddressInfo, createServer as createSocketServer, type Socket } from 'node:net';
import { createServer, ServerError, Status } from 'nice-grpc';
import { afterEach, expect, test } from 'vitest';
import { ClusterClient } from '../cli/client/client.ts';
import { ExportServiceDefinition } from '../gen/kindred/v1/export.ts';
import { ImportRun, type ImportTotals } from './import-run.ts';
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

/** `received` lists the merged keys. With `rejects`, the node rejects every record. */
async function respondingNode({ rejects = false } = {}): Promise<{
  readonly endpoint: string;
  readonly received: Set<string>;
}> {
  const received = new Set<string>();
  const server = createServer();
  server.add(ExportServiceDefinition, {
    // biome-ignore lint/correctness/useYield: never called
    async *export() {
      throw new ServerError(Status.UNIMPLEMENTED, '');
    },
    async *import(requests) {
      for await (const { records } of requests) {
        if (rejects) throw new ServerError(Status.PERMISSION_DENIED, 'may not write');
        for (const { key } of records) received.add(Buffer.from(key?.key ?? []).toString());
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
