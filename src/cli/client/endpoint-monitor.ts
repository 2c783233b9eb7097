/** Connects the TypeScript client's monitor to the CLI's transport, so that a command leaves an unresponsive endpoint. */

import { EndpointHealth } from '../../../clients/typescript/src/ejection-policy.ts';
import { Monitor, type Monitored, type ProbeResult } from '../../../clients/typescript/src/monitor.ts';
import { type KeyWrite, StartDeadline } from '../../../clients/typescript/src/start-deadline.ts';
import type { WriteOptions } from '../../gen/kindred/v1/types.ts';
import { CallError, type NodeConnection } from './node-connection.ts';

/** One attempt of a call that can fail over. */
export interface Attempt {
  readonly writes: boolean;
  /** True if the attempt must run to its end. */
  readonly isLast: boolean;
  readonly isUncertain: boolean;
  readonly deadline: StartDeadline;
}

const keyWritePath = /KeyValueService\/(Put|Delete|Touch|Update)$/;

export class EndpointMonitor {
  readonly #endpoints = new Map<string, Monitored>();
  readonly #monitor = new Monitor(() => [...this.#endpoints.values()]);
  readonly #connection: (endpoint: string) => NodeConnection;

  /** A single endpoint isn't monitored, because its calls have nowhere else to go. */
  constructor(endpoints: readonly string[], connection: (endpoint: string) => NodeConnection) {
    this.#connection = connection;
    for (const endpoint of endpoints.length > 1 ? endpoints : [])
      this.#endpoints.set(endpoint, {
        health: new EndpointHealth(),
        probe: (signal) => probe(connection(endpoint), signal),
      });
  }

  isEjected(endpoint: string): boolean {
    return this.#endpoints.get(endpoint)?.health.isEjected === true;
  }

  /** Probes an endpoint before a write, unless it was probed recently, and reports whether that got it ejected. */
  async rejects(endpoint: string, withinMs: number): Promise<boolean> {
    const monitored = this.#endpoints.get(endpoint);
    return (
      monitored !== undefined &&
      this.#monitor.isUnchecked(monitored) &&
      (await this.#monitor.rejects(monitored, withinMs))
    );
  }

  newDeadline(): StartDeadline {
    return new StartDeadline(this.#monitor.clock);
  }

  /** Calls `send` with a signal that is aborted once the endpoint is unresponsive and the request is safe to resend. */
  async call(
    endpoint: string,
    path: string,
    request: unknown,
    { writes, isLast, isUncertain, deadline }: Attempt,
    send: (request: unknown, abandon?: AbortSignal) => Promise<Uint8Array>,
  ): Promise<Uint8Array> {
    const monitored = this.#endpoints.get(endpoint);
    if (monitored === undefined) return await send(request);
    const abandon = new AbortController();
    const cancel = isLast ? undefined : (): void => abandon.abort();
    if (writes && !isLast) {
      // Any write can move elsewhere while it waits for the connection, because it hasn't been sent.
      const connecting = this.#monitor.begin(monitored, 'call', cancel);
      await this.#connection(endpoint)
        .connect(abandon.signal)
        .finally(() => this.#monitor.end(connecting));
    }
    let sent = request as KeyWrite & { readonly options?: WriteOptions };
    let windowMs = writes && !path.endsWith('/Transact') ? Number.POSITIVE_INFINITY : 0;
    if (keyWritePath.test(path) && sent.options?.requestId.length) {
      sent = { ...sent, options: { ...sent.options, ...(isUncertain && { retry: true }) } };
      windowMs = deadline.prepare(sent, isLast);
    }
    const flight = this.#monitor.begin(monitored, 'call', cancel, windowMs);
    let response: Uint8Array | undefined;
    try {
      response = await send(sent, abandon.signal);
      return response;
    } finally {
      this.#monitor.end(flight, response !== undefined);
    }
  }

  /** Yields the messages of `open`, whose signal is also aborted if the endpoint is unresponsive. */
  async *stream<Message>(
    endpoint: string,
    stop: AbortSignal,
    open: (stop: AbortSignal) => AsyncIterable<Message>,
  ): AsyncGenerator<Message, void, undefined> {
    const monitored = this.#endpoints.get(endpoint);
    const abandon = new AbortController();
    const flight = monitored && this.#monitor.begin(monitored, 'stream', () => abandon.abort());
    try {
      yield* open(monitored ? AbortSignal.any([stop, abandon.signal]) : stop);
    } finally {
      this.#monitor.end(flight);
    }
  }

  stop(): void {
    this.#monitor.stop();
  }
}

async function probe(connection: NodeConnection, signal: AbortSignal): Promise<ProbeResult> {
  try {
    const response = await connection.call('/kindred.v1.ProbeService/Probe', new Uint8Array(), signal);
    // Loaded on demand, because most commands don't need it.
    const { ProbeResponse } = await import('../../gen/kindred/v1/topology.ts');
    return { code: 'OK', ...ProbeResponse.decode(response) };
  } catch (error) {
    return { code: error instanceof CallError ? error.code : 'UNKNOWN' };
  }
}
