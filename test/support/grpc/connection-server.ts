/** An HTTP/2 server without gRPC, whose streams the test handles directly. */

import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'vitest';
import { UploadBudget } from '../../../src/core/admission/upload-window.ts';
import type { Env } from '../../../src/env/env.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import type { Connection, ConnectionOptions } from '../../../src/http2/connection.ts';
import { encodeFields } from '../../../src/http2/hpack-encoder.ts';
import type { RequestHead } from '../../../src/http2/request-head.ts';
import { ServerConnection } from '../../../src/http2/server-connection.ts';
import type { Http2Stream } from '../../../src/http2/stream.ts';
import { callHeaders, endHeaders, endStream, frameTypes } from './raw-http2.ts';
import type { RawHttp2Client } from './raw-http2-client.ts';

/** The events that a stream has received. */
export interface Served {
  readonly stream: Http2Stream;
  readonly path: string;
  readonly isTooLarge: true | undefined;
  bytes: number;
  halfClosed: boolean;
  over: number | undefined;
}

const hourMs = 3_600_000;

export class ConnectionServer {
  served: Served[] = [];
  sockets: Socket[] = [];
  connections: Connection[] = [];
  port = 0;
  /** The receive budget that all streams share beyond their initial windows. */
  uploadBytes = 0;
  clockAheadMs = 0;
  readonly #env: Env = this.#laterEnv();
  #server: Server | undefined;

  #laterEnv(): Env {
    const env = systemEnv();
    const monotonicMs = (): number => env.clock.monotonicMs() + this.clockAheadMs;
    return { ...env, clock: { ...env.clock, monotonicMs } };
  }

  async start(options: Partial<ConnectionOptions> = {}, env: Env = this.#env): Promise<void> {
    this.served = [];
    this.sockets = [];
    this.connections = [];
    const uploads = new UploadBudget(this.uploadBytes);
    const server = createServer({ noDelay: true }, (socket) => {
      socket.on('error', () => socket.destroy());
      this.sockets.push(socket);
      this.connections.push(this.#connection(env, socket, uploads, options));
    });
    this.#server = server;
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    this.port = (server.address() as AddressInfo).port;
  }

  #connection(
    env: Env,
    socket: Socket,
    uploads: UploadBudget,
    options: Partial<ConnectionOptions>,
  ): Connection {
    const serve = (stream: Http2Stream, { path, isTooLarge }: RequestHead): void => {
      const one: Served = { stream, path, isTooLarge, bytes: 0, halfClosed: false, over: undefined };
      this.served.push(one);
      stream.receiver = {
        body(bytes) {
          one.bytes += bytes.length;
        },
        halfClosed() {
          one.halfClosed = true;
        },
        over(code) {
          one.over = code;
        },
      };
    };
    return new ServerConnection(
      { env, socket, uploads, serve },
      {
        streamsMax: 100,
        idleMs: hourMs,
        ageMs: hourMs,
        ageGraceMs: hourMs,
        keepaliveMs: hourMs,
        keepaliveTimeoutMs: hourMs,
        ...options,
      },
    );
  }

  async stop(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.#server?.close(resolve));
  }

  /** Waits for the nth request and returns its stream. */
  async request(n: number): Promise<Served> {
    await expect.poll(() => this.served.length).toBeGreaterThan(n);
    return this.served[n] as Served;
  }
}

/** Opens a stream. With the default flags, the request has no body. */
export function open(
  client: RawHttp2Client,
  id: number,
  path = '/a',
  flags: number = endHeaders | endStream,
): void {
  client.send(frameTypes.headers, flags, id, callHeaders(path));
}

export const heading: Buffer = encodeFields([[':status', '200']]);

export function response({ stream }: Served, body: Uint8Array): void {
  stream.respond(heading, false);
  stream.write(body);
  stream.finish('none');
}

export function bytes(length: number): Buffer {
  return Buffer.alloc(length, 'a body that does not look the same everywhere');
}
