/**
 * Forwards API requests to a running node, so that the console survives the loss of any node. If a node goes away, a request moves to
 * another node only if it is a read or if it was never sent.
 */

import { once } from 'node:events';
import {
  request as httpRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http';
import { connect, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { portsOf } from '../../supervisor/port-plan.ts';
import type { Supervisor } from '../../supervisor/supervisor.ts';
import type { ClientTls } from '../../toolkit/client/secure-socket.ts';
import type { NetworkCuts } from '../network-cuts.ts';
import { HOST } from '../node-flags.ts';
import { sessionHeader } from './browser-sessions.ts';
import { endBrokenResponse, FrameCounter, sendNotApplied, sendUnknownOutcome } from './proxy-failure.ts';

/** The request header that chooses a node. The response has the same header, with the node that served the request. */
const nodeHeader = 'kindred-node';
/** A read that is larger than this is streamed, so it can't be retried. */
const retriedBytesMax = 64 * 1024;
const pauseCheckMs = 100;
const readRpc = /^\/kindred\.v1\.\w+\/((Batch)?Get|List|WhoAmI|Scan|Watch|Inspect|Locate|Measure)/;
/** These headers describe the browser's connection. The console server has already checked `Host` and `Origin`. */
const unforwarded = [
  'host',
  'origin',
  'cookie',
  'connection',
  'keep-alive',
  'upgrade',
  'expect',
  'sec-fetch-site',
  nodeHeader,
  sessionHeader,
];

export interface ProxyParts {
  readonly cluster: Pick<Supervisor, 'state'>;
  readonly cuts: Pick<NetworkCuts, 'servingSides'>;
  readonly portBase: number;
  /** Undefined if the nodes use plaintext. */
  readonly tls: ClientTls | undefined;
}

export async function proxyRequest(
  parts: ProxyParts,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const chosen = request.headers[nodeHeader];
  const nodes = parts.cuts.servingSides.flat().filter((id) => chosen === undefined || id === chosen);
  const isRead = request.method === 'GET' || request.method === 'HEAD' || readRpc.test(request.url ?? '');
  const length =
    request.headers['transfer-encoding'] === undefined
      ? Number(request.headers['content-length'] ?? 0)
      : Number.POSITIVE_INFINITY;
  const body = isRead && length <= retriedBytesMax ? await buffer(request) : undefined;
  let problem =
    chosen === undefined
      ? 'no node is running; start one in the Playground'
      : `the node "${chosen}" is not running`;
  for (const node of nodes) {
    if (response.destroyed) return;
    const socket = connectTo(parts, node);
    // A paused node keeps its connections open and never responds.
    const pauseCheck = setInterval(() => {
      if (parts.cluster.state(node) === 'paused') socket.destroy(new Error('it is paused'));
    }, pauseCheckMs);
    const abandon = (): void => void socket.destroy(new Error('the caller has gone away'));
    response.once('close', abandon);
    let isSent = false;
    try {
      await once(socket, parts.tls === undefined ? 'connect' : 'secureConnect');
      isSent = true;
      const reply = await send(socket, request, body);
      return await relay(reply, response, node, isRead);
    } catch (error) {
      problem = `${node} did not respond: ${(error as Error).message}`;
      if (isSent && body === undefined)
        return (isRead ? sendNotApplied : sendUnknownOutcome)(response, problem);
    } finally {
      clearInterval(pauseCheck);
      response.off('close', abandon);
      socket.destroy();
    }
  }
  sendNotApplied(response, problem);
}

/**
 * Each request gets a new connection. On a reused connection, a write could race with the node's idle timeout
 * and end with an unknown outcome.
 */
function connectTo({ portBase, tls }: ProxyParts, node: string): Socket {
  const address = { host: HOST, port: portsOf(node, portBase).http };
  return tls === undefined ? connect({ ...address, noDelay: true }) : connectTls({ ...address, ...tls });
}

function send(socket: Socket, request: IncomingMessage, body: Buffer | undefined): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const { method, url: path } = request;
    const headers = without(request.headers, unforwarded);
    const options = { host: HOST, port: socket.remotePort, method, path, headers };
    const forwarded = httpRequest(
      { ...options, maxHeaderSize: 64 * 1024, createConnection: () => socket },
      resolve,
    );
    forwarded.on('error', reject);
    if (body === undefined) request.pipe(forwarded);
    else forwarded.end(body);
  });
}

async function relay(
  reply: IncomingMessage,
  response: ServerResponse,
  node: string,
  isRead: boolean,
): Promise<void> {
  const headers = without(reply.headers, ['connection', 'keep-alive', 'transfer-encoding']);
  // If the node responds before it has read the body, the rest of the body would block this connection.
  if (!response.req.complete) headers.connection = 'close';
  response.writeHead(reply.statusCode ?? 502, { ...headers, [nodeHeader]: node }).flushHeaders();
  const frames = new FrameCounter();
  reply.on('data', (chunk: Buffer) => frames.add(chunk)).pipe(response, { end: false });
  try {
    await once(reply, 'end');
    response.end();
  } catch (error) {
    endBrokenResponse(response, headers, frames, {
      problem: `${node} stopped responding: ${(error as Error).message}`,
      isRead,
    });
  }
}

function without(headers: IncomingHttpHeaders, names: readonly string[]): IncomingHttpHeaders {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !names.includes(name)));
}
