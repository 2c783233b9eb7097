import type { Socket } from 'node:net';
import type { LimitConfig } from '../../config/config.ts';
import type { UploadBudget } from '../../core/admission/upload-window.ts';
import { slotOf } from '../../env/connection-slots.ts';
import type { Env } from '../../env/env.ts';
import { ServerConnection, type ServeStream } from '../../http2/server-connection.ts';

export interface OwnConnectionsDependencies {
  readonly env: Env;
  readonly uploads: UploadBudget;
  /** Asks a connection's long-lived streams to finish. */
  readonly endStreamsOf: (connection: object) => void;
}

export type OwnConnectionsOptions = Pick<
  LimitConfig,
  'streamsPerConnectionMax' | 'connectionIdleMs' | 'connectionAgeMs'
>;

/** The grace period for calls on a connection that has reached its maximum age. It exceeds the default maximum call timeout. */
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

  /** Serves a connection with `serve`. After `ageMs`, the connection stops accepting calls and the client must open a new one. */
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
    const slot = slotOf(socket);
    if (slot !== undefined) slot.shutdown = () => connection.shutdown('unauthenticated');
    this.#open.add(connection);
    socket.on('close', () => this.#open.delete(connection));
  }

  /** Closes each connection after its calls finish. */
  shutdown(): void {
    for (const connection of this.#open) connection.shutdown('shutdown');
  }
}
