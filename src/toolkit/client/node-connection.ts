/**
 * A minimal gRPC client built on node:http2. The CLI avoids grpc-js, because loading it would more than double the run time of
 * `kindred get`. See https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
 */

import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect as connectHttp2,
  type IncomingHttpHeaders,
} from 'node:http2';
import { connect as connectSocket, isIP, type Socket } from 'node:net';
import { CLUSTER_HEADER } from '../../../clients/typescript/src/cluster-choice.ts';
import { type ProbeResult, UNRESPONSIVE } from '../../../clients/typescript/src/monitor.ts';
import { resolvedOrAborted } from '../../../clients/typescript/src/waiting.ts';
import { isLoopback } from '../../config/host.ts';
import { frameMessage } from '../../http2/grpc-framing.ts';
import { type CallEnd, receiveMessages, receiveResponse, type StreamOptions } from './call-response.ts';
import { type HttpProxy, proxyOf } from './proxy.ts';
import { type ClientTls, secureFailureText, secureSocket } from './secure-socket.ts';
import type { TokenSource } from './token-source.ts';

export class CallError extends Error implements CallEnd {
  override readonly name = 'CallError';
  readonly code: string;
  readonly status: Uint8Array | undefined;
  /** True if the node may have processed the request. */
  readonly sent: boolean;
  readonly failedStep: CallEnd['failedStep'];
  readonly proxy: HttpProxy | undefined;

  constructor(end: CallEnd, proxy: HttpProxy | undefined) {
    super(end.message);
    this.code = end.code;
    this.status = end.status;
    this.sent = end.isRejected !== true;
    this.failedStep = end.failedStep;
    this.proxy = proxy;
  }
}

/** HTTP/2's default window of 64 KiB per round trip would slow down large responses from distant nodes. */
const windowBytes = 4 * 1024 * 1024;
const connectMsMax = 20_000;
/** How long after the deadline the client waits for the server's own timeout error. */
const responseGraceMs = 250;
const abandoned: CallEnd = { code: 'UNAVAILABLE', message: UNRESPONSIVE };

export interface ConnectionOptions {
  /** The deadline of a unary call, and the time allowed for connecting. */
  readonly timeoutMs: number;
  /** The interval between pings. Each ping must be acknowledged before the next is due. Default: no pings. */
  readonly keepaliveMs?: number | undefined;
  /** Default: plaintext. */
  readonly tls?: ClientTls | undefined;
  readonly token?: TokenSource | undefined;
  /** Supplies the UID of the cluster that the calls are meant for. */
  readonly cluster?: { readonly uid: string | undefined } | undefined;
}

/** Connects on the first call, and reconnects on the next call after the connection ends. */
export class NodeConnection {
  readonly #endpoint: string;
  readonly #options: ConnectionOptions;
  #session: Promise<ClientHttp2Session> | undefined;
  /** The socket of a connection whose handshake isn't complete. A frozen node never completes it. */
  #socket: Socket | undefined;
  #proxy: HttpProxy | undefined;
  #connected: Socket | undefined;

  /** `endpoint` is `host:port`. */
  constructor(endpoint: string, options: ConnectionOptions) {
    this.#endpoint = endpoint;
    this.#options = options;
  }

  /** The number of bytes that the latest connection has received. */
  get receivedBytes(): number {
    return this.#connected?.bytesRead ?? 0;
  }

  /** Calls a unary method, and returns the encoded response. Abort `abandon` if the node is unresponsive. Throws CallError. */
  async call(
    path: string,
    request: Uint8Array,
    abandon?: AbortSignal,
    headers?: Readonly<Record<string, string>>,
    onTrailers?: (trailers: IncomingHttpHeaders) => void,
  ): Promise<Uint8Array> {
    const { timeoutMs } = this.#options;
    if (abandon === undefined) this.#session ??= this.#connect();
    const session = await (abandon === undefined ? this.#session : this.connect(abandon));
    if (session === undefined) throw this.#errorOf({ ...abandoned, isRejected: true });
    // The server normally times out first and returns a more detailed error. This signal is a fallback in case it doesn't.
    const giveUp = AbortSignal.timeout(timeoutMs + responseGraceMs);
    const stream = this.#open(session, path, { ...headers, 'grpc-timeout': `${timeoutMs}m` });
    if (onTrailers !== undefined) stream.once('trailers', onTrailers);
    stream.end(frameMessage(request));
    const response = await receiveResponse(
      stream,
      abandon ? AbortSignal.any([giveUp, abandon]) : giveUp,
      () =>
        giveUp.aborted
          ? { code: 'DEADLINE_EXCEEDED', message: `no response within ${timeoutMs} ms` }
          : abandoned,
    );
    if (response instanceof Uint8Array) return response;
    throw this.#errorOf(response);
  }

  /** Calls a streaming method, without a deadline. `requests` is read only as fast as the node accepts them. Throws CallError. */
  async *stream(
    path: string,
    requests: AsyncIterable<Uint8Array>,
    options: StreamOptions,
  ): AsyncGenerator<Uint8Array, void> {
    const { stop } = options;
    const session = await this.connect(stop);
    if (session === undefined) return;
    const stream = this.#open(session, path, {}, { signal: stop });
    let requestError: unknown;
    sendMessages(stream, requests).catch((error: Error) => {
      requestError = error;
      stream.destroy(error);
    });
    const end = yield* receiveMessages(stream, options);
    if (requestError !== undefined) throw requestError;
    if (end !== undefined && !stop.aborted) throw this.#errorOf(end);
  }

  /** Checks that the node responds, and reads its clock or its cluster's UID. Never rejects. */
  async probe(signal: AbortSignal, wanted: 'clock' | 'cluster' = 'clock'): Promise<ProbeResult> {
    try {
      let clusterUid: string | undefined;
      const response = await this.call(
        '/kindred.v1.ProbeService/Probe',
        new Uint8Array(),
        signal,
        {},
        (trailers) => {
          clusterUid = trailers[CLUSTER_HEADER]?.toString();
        },
      );
      if (wanted === 'cluster') return { code: 'OK', clusterUid };
      // Loaded on demand, because most commands don't need it.
      const { ProbeResponse } = await import('../../gen/kindred/v1/topology.ts');
      return { code: 'OK', ...ProbeResponse.decode(response) };
    } catch (error) {
      return { code: error instanceof CallError ? error.code : 'UNKNOWN' };
    }
  }

  /** Connects if necessary. Resolves with undefined if `stop` is aborted first. Throws CallError. */
  async connect(stop: AbortSignal): Promise<ClientHttp2Session | undefined> {
    if (stop.aborted) return undefined;
    this.#session ??= this.#connect();
    // Don't use `util.aborted`. If several calls wait for one connection, a garbage collection drops all listeners but the last.
    const session = await resolvedOrAborted(this.#session, stop);
    return session && !stop.aborted ? session : undefined;
  }

  #open(
    session: ClientHttp2Session,
    path: string,
    headers: Readonly<Record<string, string>>,
    options?: { readonly signal: AbortSignal },
  ): ClientHttp2Stream {
    const { token, cluster } = this.#options;
    const allHeaders = {
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc+proto',
      te: 'trailers',
      'user-agent': 'kindred-cli',
      ...headers,
      ...(cluster?.uid !== undefined && { [CLUSTER_HEADER]: cluster.uid }),
      ...(token !== undefined && { authorization: `Bearer ${token()}` }),
    };
    try {
      return session.request(allHeaders, options);
    } catch {
      // The server has just ended the connection, as a draining node does.
      throw this.#errorOf({
        code: 'UNAVAILABLE',
        message: 'the server is not accepting new calls',
        isRejected: true,
      });
    }
  }

  #errorOf(end: CallEnd): CallError {
    return new CallError(end, this.#proxy);
  }

  close(): void {
    this.#session?.then(
      (session) => session.destroy(),
      () => {},
    );
    this.#socket?.destroy();
  }

  /** Waits for the server's SETTINGS frame, so that no request is sent to a port that doesn't speak HTTP/2. */
  async #connect(): Promise<ClientHttp2Session> {
    const { tls, token, timeoutMs, keepaliveMs } = this.#options;
    const forget = (): void => {
      this.#session = undefined;
    };
    try {
      this.#proxy = proxyOf(this.#endpoint, hostAndPort(this.#endpoint));
      const address = this.#proxy?.address ?? this.#endpoint;
      if (token !== undefined && tls === undefined && !isLoopback(hostAndPort(address).host)) {
        const message = `cannot send the token to ${address} unencrypted: connect with TLS (--ca ca.crt, or --ca system)`;
        throw this.#errorOf({ code: 'UNAUTHENTICATED', message, isRejected: true });
      }
      const socket = (await this.#proxy?.connect()) ?? directSocket(this.#endpoint);
      this.#socket = socket;
      const isLookingUp = this.#proxy === undefined && isIP(hostAndPort(address).host) === 0;
      const session = connectHttp2(`${tls === undefined ? 'http' : 'https'}://${this.#endpoint}`, {
        createConnection: () => (tls === undefined ? socket : secureSocket(socket, this.#endpoint, tls)),
        // Disable Node's memory limit for the session. Each command already bounds the data that it has in flight.
        maxSessionMemory: Number.MAX_SAFE_INTEGER,
        settings: { enablePush: false, initialWindowSize: windowBytes },
      });
      session.once('close', forget).once('goaway', forget);
      await firstSettings(session, socket, Math.min(timeoutMs + responseGraceMs, connectMsMax), isLookingUp);
      this.#connected = socket;
      this.#socket = undefined;
      session.setLocalWindowSize(windowBytes);
      if (keepaliveMs !== undefined) keepAlive(session, keepaliveMs);
      return session;
    } catch (error) {
      forget();
      if (error instanceof CallError) throw error;
      const { code, message } = error as NodeJS.ErrnoException;
      const tlsText = tls && secureFailureText(error as Error, this.#endpoint);
      const isLookup = code === 'ENOTFOUND' || code === 'EAI_AGAIN';
      throw this.#errorOf({
        code: 'UNAVAILABLE',
        message: tlsText ?? [code, message].filter(Boolean).join(' '),
        isRejected: true,
        failedStep: tlsText !== undefined ? 'tls' : isLookup ? 'lookup' : undefined,
      });
    }
  }
}

async function sendMessages(stream: ClientHttp2Stream, requests: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const request of requests) {
    if (!stream.writable) return;
    await new Promise((resolve) => stream.write(frameMessage(request), resolve));
  }
  stream.end();
}

/** Drops the connection if a ping goes unanswered. If the remote machine dies, the connection would otherwise stay open. */
function keepAlive(session: ClientHttp2Session, intervalMs: number): void {
  let isAcknowledged = true;
  const timer = setInterval(() => {
    if (!isAcknowledged || session.destroyed)
      return session.destroy(new Error('the server does not respond to pings'));
    isAcknowledged = false;
    session.ping((error) => {
      isAcknowledged = error === null;
    });
  }, intervalMs);
  session.once('close', () => clearInterval(timer));
}

function directSocket(endpoint: string): Socket {
  return connectSocket({ ...hostAndPort(endpoint), noDelay: true });
}

function hostAndPort(address: string): { readonly host: string; readonly port: number } {
  const { hostname, port } = new URL(`tcp://${address}`);
  return { host: hostname.replace(/^\[|\]$/g, '').toLowerCase(), port: Number(port) };
}

function firstSettings(
  session: ClientHttp2Session,
  socket: Socket,
  timeoutMs: number,
  isLookingUp: boolean,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let timer: NodeJS.Timeout | undefined;
    const startTimer = (): void => {
      timer = setTimeout(() => {
        reject(new Error('connect timed out'));
        session.destroy();
        socket.destroy();
      }, timeoutMs);
    };
    // The time limit excludes the name lookup, which takes 5 seconds if the first DNS server is down.
    if (isLookingUp) socket.once('lookup', startTimer);
    else startTimer();
    // This listener stays for the session's lifetime. Later errors are reported by the affected streams.
    session.on('error', reject);
    session.once('close', () => reject(new Error('Connection dropped')));
    session.once('remoteSettings', () => resolve());
    session.once('remoteSettings', () => clearTimeout(timer)).once('close', () => clearTimeout(timer));
  });
}
