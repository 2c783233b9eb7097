/**
 * Runs the real TypeScript client in virtual time. The client has no `Env`, so this module replaces the global clock, timers and
 * randomness, and the part of a gRPC channel that owns the sockets.
 */

import crypto from 'node:crypto';
import { createRequire, syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { connectivityState, type InterceptingListener, Metadata, status } from '@grpc/grpc-js';
import type { Client } from '../../../clients/typescript/src/client.ts';
import type { Env, Timer } from '../../../src/env/env.ts';
import { Status } from '../../../src/gen/google/rpc/status.ts';
import { ErrorDetail } from '../../../src/gen/kindred/v1/types.ts';
import { detailsTrailer, errorDetailType } from '../../../src/grpc-server/error-detail.ts';
import type { ClientConnection } from './client-connection.ts';

export interface ClientLibrary {
  readonly Client: typeof Client;
  readonly newRequestId: () => Uint8Array;
}

const channelModule: object = createRequire(import.meta.url)('@grpc/grpc-js/build/src/internal-channel.js');
const reconnectMs = 200;
/** The timeout of calls that have no deadline. */
const keepaliveMs = 15_000;

/** Loads the client of a checkout. Call this before the simulation starts. */
export async function loadClientLibrary(checkout: string): Promise<ClientLibrary> {
  const load = (file: string) => import(pathToFileURL(join(checkout, 'clients/typescript/src', file)).href);
  // Compiling WebAssembly takes real time.
  await (await load('routing.ts')).loadHash64();
  return { Client: (await load('client.ts')).Client, newRequestId: (await load('requests.ts')).newRequestId };
}

/** While `run` is pending, the libraries' clients use `env` and `connections`. */
export async function withSimulatedClients(
  libraries: readonly ClientLibrary[],
  env: Env,
  connections: readonly ClientConnection[],
  run: () => Promise<void>,
): Promise<void> {
  const { clock, timers, random } = env;
  let fills = 0;
  const handleOf = (timer: Timer): object => Object.assign(timer, { unref: () => timer });
  const cancel = (timer?: Timer): void => timer?.cancel();
  const restorers = [
    replace(globalThis, {
      setTimeout: (task: () => void, delayMs: number) => handleOf(timers.after(delayMs, task)),
      setInterval: (task: () => void, delayMs: number) => handleOf(timers.every(delayMs, task)),
      clearTimeout: cancel,
      clearInterval: cancel,
      Date: new Proxy(Date, {
        construct: (target, args) =>
          Reflect.construct(target, args.length === 0 ? [clock.wallMicros() / 1_000] : args),
        get: (target, name) =>
          name === 'now' ? () => clock.wallMicros() / 1_000 : Reflect.get(target, name),
      }),
    }),
    replace(Object.getPrototypeOf(performance), { now: () => clock.monotonicMs() }),
    // A client warns about an endpoint that has left the cluster, which would clutter a campaign's output.
    replace(process, { emitWarning: () => {} }),
    replace(Math, { random: () => random.fraction() }),
    replace(AbortSignal, {
      timeout: (delayMs: number) => {
        const controller = new AbortController();
        timers.after(delayMs, () => controller.abort());
        return controller.signal;
      },
    }),
    replace(crypto, {
      randomFillSync: (bytes: Uint8Array) => {
        fills++;
        bytes.set(bytes.map(() => random.fraction() * 256));
      },
    }),
    replace(channelModule, {
      InternalChannel: class extends SimulatedChannel {
        constructor(address: string) {
          super(env, () =>
            connections.find(({ node, isListening }) => isListening && address.startsWith(`${node}:`)),
          );
        }
      },
    }),
  ];
  try {
    // Discard the random bytes that an earlier run has left in each library's pool.
    for (const [index, { newRequestId }] of libraries.entries()) while (fills === index) newRequestId();
    await run();
  } finally {
    for (const restore of restorers) restore();
  }
}

/** Returns a function that restores the properties. */
function replace(target: object, properties: object): () => void {
  const assign = (values: object): void => {
    Object.assign(target, values);
    syncBuiltinESMExports();
  };
  const before = Object.fromEntries(Object.keys(properties).map((name) => [name, Reflect.get(target, name)]));
  assign(properties);
  return () => assign(before);
}

/** Carries calls that have one request. A cancellation never reaches the node, which continues until the call's deadline. */
class SimulatedChannel {
  /** The client library wraps this function. */
  readonly subchannelPool: object = { getOrCreateSubchannel: () => {} };
  readonly #env: Env;
  readonly #connection: () => ClientConnection | undefined;
  #isClosed = false;

  constructor(env: Env, connection: () => ClientConnection | undefined) {
    this.#env = env;
    this.#connection = connection;
  }

  close(): void {
    this.#isClosed = true;
  }

  getConnectivityState(): connectivityState {
    if (this.#isClosed) return connectivityState.SHUTDOWN;
    return this.#connection() === undefined ? connectivityState.TRANSIENT_FAILURE : connectivityState.READY;
  }

  watchConnectivityState(state: connectivityState, _deadline: number, onChange: () => void): void {
    const timer = this.#env.timers.every(reconnectMs, () => {
      if (this.getConnectivityState() === state) return;
      timer.cancel();
      onChange();
    });
  }

  createCall(path: string): object {
    let listener: InterceptingListener | undefined;
    let timeoutMs = keepaliveMs;
    const end = (code: status, details: string, detail?: ErrorDetail): void => {
      const ended = listener;
      listener = undefined;
      queueMicrotask(() => ended?.onReceiveStatus({ code, details, metadata: trailerOf(detail) }));
    };
    return {
      start: (metadata: Metadata, given: InterceptingListener) => {
        listener = given;
        timeoutMs = Number.parseInt(String(metadata.get('grpc-timeout')[0] ?? keepaliveMs), 10);
        // The client then sends each call separately, as it does behind a proxy without this method.
        if (path.endsWith('/Pipeline')) end(status.UNIMPLEMENTED, 'streams of requests are not simulated');
      },
      sendMessageWithContext: async (_context: object, request: Uint8Array) => {
        const result = await this.#connection()?.sendOnce(
          path,
          Buffer.from(request),
          { timeoutMs },
          (response) => listener?.onReceiveMessage(Buffer.from(response)),
        );
        if (result === undefined) end(status.UNAVAILABLE, 'No connection established');
        else if (result.kind === 'failed') end(result.code, result.message, result.detail);
        else end(status.OK, '');
      },
      cancelWithStatus: end,
      startRead: () => {},
      halfClose: () => {},
    };
  }
}

function trailerOf(detail: ErrorDetail | undefined): Metadata {
  const trailer = new Metadata();
  if (detail === undefined) return trailer;
  const details = [{ typeUrl: errorDetailType, value: Buffer.from(ErrorDetail.encode(detail).finish()) }];
  trailer.set(detailsTrailer, Buffer.from(Status.encode(Status.create({ details })).finish()));
  return trailer;
}
