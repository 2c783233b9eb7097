/** The connections on which this program itself speaks HTTP/2. */

import type { Socket } from 'node:net';
import type { LimitConfig } from '../../config/config.ts';
import type { UploadBudget } from '../../core/admission/upload-window.ts';
import type { Env } from '../../env/env.ts';
import { ServerConnection, type ServeStream } from '../../http2/server-connection.ts';

export interface OwnConnectionsDependencies {
  readonly env: Env;
  readonly uploads: UploadBudget;
  /** Asks the long streams of a connection to finish. */
  readonly endStreamsOf: (connection: object) => void;
}

export type OwnConnectionsOptions = Pick<
  LimitConfig,
  'streamsPerConnectionMax' | 'connectionIdleMs' | 'connectionAgeMs'
>;

/** A connection that has reached its maximum age has this long to finish its calls. This is longer than any deadline. */
export const ageGraceMs = 30_000;
export const keepaliveMs = 30_000;
export const keepaliveTimeoutMs = 10_000;

export class OwnConnections {
  readonly #dependencies: OwnConnectionsDependencies;
  readonly #options: OwnConnectionsOptions;
  readonly #open = new Set<ServerConnection>();

  constructor(dependencies: OwnConnectionsDependencies, options: OwnConnectionsOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
  }

  /**
   * Makes `serve` answer the requests of this connection. After `ageMs` the connection takes no new calls, and the client opens
   * another one for them.
   */
  accept(socket: Socket, serve: ServeStream, ageMs: number = this.#options.connectionAgeMs): void {
    const { env, uploads, endStreamsOf } = this.#dependencies;
    const connection: ServerConnection = new ServerConnection(
      { env, uploads, socket, serve, endStreams: () => endStreamsOf(connection) },
      {
        streamsMax: this.#options.streamsPerConnectionMax,
        idleMs: this.#options.connectionIdleMs,
        ageMs,
        ageGraceMs,
        keepaliveMs,
        keepaliveTimeoutMs,
      },
    );
    this.#open.add(connection);
    socket.on('close', () => this.#open.delete(connection));
  }

  /** Ends every connection when its calls are done. */
  shutdown(): void {
    for (const connection of this.#open) connection.shutdown('shutdown');
  }
}
