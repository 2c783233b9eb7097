/**
 * A grpc-js fallback for when h2load is not installed. It uses several times as much CPU as h2load, so its results are comparable
 * only within one run.
 */

import { Client, credentials } from '@grpc/grpc-js';
import { epochMs, Recorder, type Samples, type Window } from '../measurement.ts';

export interface UnaryJob {
  readonly kind: 'unary';
  readonly lanes: readonly {
    readonly endpoint: string;
    readonly path: string;
    readonly message: Uint8Array;
  }[];
  /** The number of calls in flight on each worker. */
  readonly streams: number;
}

const passThrough = (bytes: Buffer): Buffer => bytes;
const timeoutMs = 10_000;

/** Prepares the clients. The returned function runs until the window has ended and all responses have arrived. */
export function prepareUnary({ lanes: workers, streams }: UnaryJob): (window: Window) => Promise<Samples> {
  return async (window) => {
    const recorder = new Recorder(window);
    await Promise.all(workers.map((worker) => runWorker(worker, { streams, window, recorder })));
    return recorder.samples();
  };
}

async function runWorker(
  { endpoint, path, message }: UnaryJob['lanes'][number],
  work: { readonly streams: number; readonly window: Window; readonly recorder: Recorder },
): Promise<void> {
  const { streams, window, recorder } = work;
  const client = new Client(endpoint, credentials.createInsecure(), {
    'grpc.enable_channelz': 0,
    'grpc.enable_retries': 0,
    // Give each worker its own connection, as h2load does.
    'grpc.use_local_subchannel_pool': 1,
  });
  const body = Buffer.from(message.buffer, message.byteOffset, message.byteLength);
  const call = (): Promise<void> =>
    new Promise((resolve) => {
      const startMs = epochMs();
      client.makeUnaryRequest(
        path,
        passThrough,
        passThrough,
        body,
        { deadline: Date.now() + timeoutMs },
        (error) => {
          const nowMs = epochMs();
          if (error === null) recorder.succeeded(nowMs, nowMs - startMs);
          else recorder.failed(error.message);
          resolve();
        },
      );
    });
  const stream = async (): Promise<void> => {
    while (epochMs() < window.untilMs) await call();
  };
  await Promise.all(Array.from({ length: streams }, stream));
  client.close();
}
