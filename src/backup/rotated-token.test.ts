/** Export and import streams that outlive their token. */

import { createServer, ServerError, Status } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import { ExportRequest, ExportServiceDefinition } from '../gen/kindred/v1/export.ts';
import { ClusterClient } from '../toolkit/client/client.ts';
import type { CallFailure } from '../toolkit/client/failure.ts';
import { ExportNode } from './export-stream.ts';
import { isTransientFailure } from './retry-budget.ts';

test('a stream whose token has expired is retried only if there is a new token', async () => {
  let token = 'first';
  const seen: unknown[] = [];
  const server = createServer();
  server.add(ExportServiceDefinition, {
    rewind: () => Promise.reject(new Error('never called')),
    async *export(_request, { metadata }) {
      seen.push(metadata.get('authorization'));
      yield {};
      token = 'second';
      throw new ServerError(Status.UNAUTHENTICATED, 'the token has expired');
    },
    async *import() {
      token = 'third';
      yield { failures: [{ index: 0, status: { code: Status.UNAUTHENTICATED } }] };
    },
  });
  const address = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
  onTestFinished(() => server.forceShutdown());
  const node = new ExportNode(
    new ClusterClient([address], { timeoutMs: 5_000, token: () => token }),
    address,
  );
  onTestFinished(() => node.close());
  const { signal } = new AbortController();
  const isRetried = async (stream: AsyncIterable<unknown>): Promise<boolean | undefined> => {
    try {
      for await (const _ of stream);
      return undefined;
    } catch (error) {
      return isTransientFailure(error as CallFailure);
    }
  };
  expect(await isRetried(node.export(ExportRequest.create(), signal))).toBe(true);
  expect(await isRetried(node.export(ExportRequest.create(), signal))).toBe(false);
  expect(seen).toEqual(['Bearer first', 'Bearer second']);
  expect(await isRetried(node.import((async function* () {})(), signal))).toBe(true);
});
