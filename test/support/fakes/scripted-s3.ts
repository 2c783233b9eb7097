/** An S3 server on 127.0.0.1 that sends scripted replies, and a store that uses it without delays. */

import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { devNull } from 'node:os';
import { onTestFinished, vi } from 'vitest';
import type { AwsProfile } from '../../../src/backup/repository/aws-profile.ts';
import type { RepositoryEnv } from '../../../src/backup/repository/object-store.ts';
import { S3Store } from '../../../src/backup/repository/s3-store.ts';
import { FakeEnv } from './fake-env.ts';

export type Reply = (response: ServerResponse) => void;

export interface ScriptedServer {
  readonly port: number;
  /** The method and URL of each request. */
  readonly requests: string[];
  readonly headers: IncomingHttpHeaders[];
}

export interface TestStore {
  readonly store: S3Store;
  readonly delaysMs: number[];
  readonly notes: string[];
  readonly stop: AbortController;
}

export function failure(status: number, code: string, message = 'It failed.'): Reply {
  return (response) =>
    response.writeHead(status).end(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`);
}

export function success(body = ''): Reply {
  return (response) => response.end(body);
}

export function listing(names: readonly string[], isTruncated = false, token?: string): Reply {
  const next = token === undefined ? '' : `<NextContinuationToken>${token}</NextContinuationToken>`;
  const contents = names.map((name) => `<Contents><Key>shop/${name}</Key></Contents>`).join('');
  return success(
    `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${next}${contents}</ListBucketResult>`,
  );
}

/** The last reply repeats. */
export async function scripted(...replies: Reply[]): Promise<ScriptedServer & TestStore> {
  const server = await serve(createServer(), ...replies);
  return { ...server, ...testStore({ AWS_ENDPOINT_URL: `http://127.0.0.1:${server.port}` }) };
}

/** Listens until the test ends. The last reply repeats. */
export async function serve(server: Server, ...replies: Reply[]): Promise<ScriptedServer> {
  const requests: string[] = [];
  const headers: IncomingHttpHeaders[] = [];
  server.on('request', (request, response) => {
    const reply = replies[requests.push(`${request.method} ${request.url}`) - 1] ?? replies.at(-1);
    headers.push(request.headers);
    request.resume().on('end', () => reply?.(response));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  // If a bug left a store without an endpoint, the SDK would use this one instead of Amazon's.
  vi.stubEnv('AWS_ENDPOINT_URL', `http://127.0.0.1:${port}`).stubEnv('AWS_EC2_METADATA_DISABLED', 'true');
  onTestFinished(() => void vi.unstubAllEnvs());
  return { port, requests, headers };
}

/** Its timers fire immediately, and add their delays to `delaysMs`. */
export function impatientEnv(delaysMs: number[] = []): RepositoryEnv {
  const after = (delayMs: number, task: () => void) => {
    delaysMs.push(delayMs);
    queueMicrotask(task);
    return { cancel: () => {} };
  };
  return { ...new FakeEnv(), timers: { after } };
}

export function testStore(
  environment: Record<string, string>,
  bucket = 'acme',
  profile: AwsProfile = {},
): TestStore {
  const delaysMs: number[] = [];
  const stop = new AbortController();
  const notes: string[] = [];
  const store = new S3Store(impatientEnv(delaysMs), {
    bucket,
    prefix: 'shop/',
    profile,
    environment: { HOME: devNull, ...environment },
    credentials: { accessKeyId: 'test', secretAccessKey: 'test' },
    signal: stop.signal,
    note: (text) => notes.push(text),
  });
  return { store, delaysMs, notes, stop };
}
