/**
 * gRPC calls on one connection to a node, with one request each. It stands on node:http2, because grpc-js takes longer to load than all the rest of a
 * `kindred get` (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md).
 */

import { type ClientHttp2Session, type ClientHttp2Stream, connect as connectHttp2 } from 'node:http2';
import { connect as connectSocket, type Socket } from 'node:net';
import { isLoopback } from '../../config/host.ts';
import { type HttpProxy, proxyOf } from './proxy.ts';
import { receiveMessages, type StreamEnds } from './response-stream.ts';
import type { ClientTls } from './secure-socket.ts';
import { secureFailureText, secureSocket } from './secure-socket.ts';
import type { TokenSource } from './token-source.ts';
import { type CallEnd, framed, receiveResponse } from './unary-response.ts';

/** A call that ended without an answer. */
export class CallError extends Error implements CallEnd {
  override readonly name = 'CallError';
  readonly code: string;
  readonly status: Uint8Array | undefined;
  /** Whether the node can have looked at the request. */
  readonly sent: boolean;
  /** What the call went through. */
  readonly proxy: HttpProxy | undefined;

  constructor(
    end: CallEnd,
    { sent, proxy }: { readonly sent: boolean; readonly proxy: HttpProxy | undefined },
  ) {
    super(end.message);
    this.code = end.code;
    this.status = end.status;
    this.sent = sent;
    this.proxy = proxy;
  }
}

/** HTTP/2's own 64 KiB would let an answer from far away bring no more in a round trip. */
const windowBytes = 4 * 1024 * 1024;
const connectMsMax = 20_000;
/** How much longer than the deadline the client waits for the server's word on it. */
const responseGraceMs = 250;

/** Connects with the first call, and again with the next one after the connection has ended. */
export class NodeConnection {
  readonly #endpoint: string;
  readonly #timeoutMs: number;
  readonly #tls: ClientTls | undefined;
  readonly #token: TokenSource | undefined;
  #session: Promise<ClientHttp2Session> | undefined;
  #socket: Socket | undefined;
  #proxy: HttpProxy | undefined;

  /** `endpoint` is `host:port`. Each call may take `timeoutMs`. Without `tls` it is plain text. */
  constructor(
    endpoint: string,
    {
      timeoutMs,
      tls,
      token,
    }: {
      readonly timeoutMs: number;
      readonly tls?: ClientTls | undefined;
      readonly token?: TokenSource | undefined;
    },
  ) {
    this.#endpoint = endpoint;
    this.#timeoutMs = timeoutMs;
    this.#tls = tls;
    this.#token = token;
  }

  /** Sends `request` to the method at `path`, and returns the bytes of the answer. Throws CallError. */
  async call(path: string, request: Uint8Array): Promise<Uint8Array> {
    // The server gives up a little before this, and says what it knows. The signal is for a server that does not.
    const giveUp = AbortSignal.timeout(this.#timeoutMs + responseGraceMs);
    this.#session ??= this.#connect();
    const session = await this.#session;
    const stream = this.#open(session, path, { 'grpc-timeout': `${this.#timeoutMs}m` });
    stream.end(framed(request));
    const response = await receiveResponse(stream, giveUp, `no answer within ${this.#timeoutMs} ms`);
    if (response instanceof Uint8Array) return response;
    throw new CallError(response, { sent: response.isRejected !== true, proxy: this.#proxy });
  }

  /** The same for a method that answers with a stream, which may go on for as long as it likes. Throws CallError. */
  async *stream(path: string, request: Uint8Array, ends: StreamEnds): AsyncGenerator<Uint8Array, void> {
    this.#session ??= this.#connect();
    const session = await this.#session;
    const stream = this.#open(session, path);
    stream.end(framed(request));
    const end = yield* receiveMessages(stream, ends);
    if (end !== undefined) throw new CallError(end, { sent: end.isRejected !== true, proxy: this.#proxy });
  }

  #open(
    session: ClientHttp2Session,
    path: string,
    headers: Readonly<Record<string, string>> = {},
  ): ClientHttp2Stream {
    try {
      return session.request({
        ':method': 'POST',
        ':path': path,
        'content-type': 'application/grpc+proto',
        te: 'trailers',
        'user-agent': 'kindred-cli',
        ...headers,
        ...(this.#token !== undefined && { authorization: `Bearer ${this.#token()}` }),
      });
    } catch {
      // The server has just ended the connection, as a draining node does.
      const end = { code: 'UNAVAILABLE', message: 'the server takes no more calls' };
      throw new CallError(end, { sent: false, proxy: this.#proxy });
    }
  }

  close(): void {
    this.#session?.then(
      (session) => session.destroy(),
      () => {},
    );
    if (this.#socket?.connecting === true) this.#socket.destroy();
  }

  /** Waits for the server's first word, so that no request goes to what does not speak HTTP/2. */
  async #connect(): Promise<ClientHttp2Session> {
    const forget = (): void => {
      this.#session = undefined;
    };
    try {
      this.#proxy = await proxyOf(this.#endpoint);
      checkToken({ tls: this.#tls, token: this.#token?.() }, this.#endpoint, this.#proxy);
      const socket = (await this.#proxy?.connect()) ?? directSocket(this.#endpoint);
      this.#socket = socket;
      const tls = this.#tls;
      const session = connectHttp2(`${tls === undefined ? 'http' : 'https'}://${this.#endpoint}`, {
        createConnection: () => (tls === undefined ? socket : secureSocket(socket, this.#endpoint, tls)),
        // The commands bound what is under way.
        maxSessionMemory: Number.MAX_SAFE_INTEGER,
        settings: { enablePush: false, initialWindowSize: windowBytes },
      });
      session.once('close', forget).once('goaway', forget);
      await firstSettings(session, socket, Math.min(this.#timeoutMs + responseGraceMs, connectMsMax));
      session.setLocalWindowSize(windowBytes);
      return session;
    } catch (error) {
      forget();
      if (error instanceof CallError) throw error;
      const { code, message } = error as NodeJS.ErrnoException;
      const text =
        (this.#tls && secureFailureText(error as Error, this.#endpoint)) ??
        [code, message].filter(Boolean).join(' ');
      const end = { code: 'UNAVAILABLE', message: text };
      throw new CallError(end, { sent: false, proxy: this.#proxy });
    }
  }
}

/** Throws CallError if the token would leave this machine in plain text. To be called before a connection is made. */
export function checkToken(
  { tls, token }: { readonly tls: ClientTls | undefined; readonly token: string | undefined },
  endpoint: string,
  proxy: HttpProxy | undefined,
): void {
  const address = proxy?.address ?? endpoint;
  if (token === undefined || tls !== undefined || isLoopback(hostAndPort(address).host)) return;
  const message = `others could read the token on its way to ${address}: connect with TLS (--ca ca.crt, or --ca system)`;
  throw new CallError({ code: 'UNAUTHENTICATED', message }, { sent: false, proxy });
}

function directSocket(endpoint: string): Socket {
  return connectSocket({ ...hostAndPort(endpoint), noDelay: true });
}

function hostAndPort(address: string): { readonly host: string; readonly port: number } {
  const { hostname, port } = new URL(`tcp://${address}`);
  return { host: hostname.replace(/^\[|\]$/g, '').toLowerCase(), port: Number(port) };
}

function firstSettings(session: ClientHttp2Session, socket: Socket, timeoutMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      reject(new Error('connect timed out'));
      session.destroy();
      socket.destroy();
    }, timeoutMs);
    // Stays for as long as the session lives: its streams tell what a later error did to them.
    session.on('error', reject);
    session.once('close', () => reject(new Error('Connection dropped')));
    session.once('remoteSettings', () => resolve());
    session.once('remoteSettings', () => clearTimeout(timer)).once('close', () => clearTimeout(timer));
  });
}
