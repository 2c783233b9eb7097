/**
 * The IPC messages between the supervisor of a machine and one of its shards. A shard that restarts after the package was upgraded
 * runs a later release than its supervisor, so it must keep sending the messages that earlier supervisors expect.
 */

import type { Readiness } from '../observe/http.ts';

export type PortName = 'client' | 'http';

/** The strictest readiness check that a shard passes. */
export type ReadinessLevel = 'unready' | 'ready' | 'strictly-ready';

export type ShardMessage =
  /** The shard has started or stopped serving a port. */
  | { readonly kind: 'port'; readonly port: PortName; readonly isOpen: boolean }
  /** Comes with a connection that the supervisor accepted. The shard acknowledges it with `adopted`. */
  | { readonly kind: 'connection'; readonly port: PortName; readonly id: number }
  | { readonly kind: 'adopted'; readonly id: number }
  /** The shard responds to a ping with a pong, which shows that its event loop is running. */
  | { readonly kind: 'ping' }
  | { readonly kind: 'pong'; readonly readiness: ReadinessLevel }
  /** The node serves clients, or its start is waiting. See `StartReport`. */
  | { readonly kind: 'started' }
  /** The cluster has removed the node, which is about to exit. */
  | { readonly kind: 'removed' }
  /** The shard has finished its clients' requests. It keeps serving its peers until the supervisor sends `may-stop`. */
  | { readonly kind: 'drained' | 'may-stop' }
  | { readonly kind: 'request'; readonly id: number; readonly topic: Topic }
  | { readonly kind: 'response'; readonly id: number; readonly value: unknown };

/** The supervisor requests these from a shard. A shard requests them from the supervisor, which combines those of all shards. */
interface Reports {
  readonly metrics: string;
  readonly readiness: Readiness;
  readonly 'strict-readiness': Readiness;
  readonly 'synced-readiness': Readiness;
}

export type Topic = keyof Reports;

export class ShardChannel {
  readonly #send: (message: ShardMessage) => void;
  readonly #report: (topic: Topic) => Promise<Reports[Topic] | undefined>;
  readonly #waiting = new Map<number, (value: unknown) => void>();
  #lastId = 0;

  constructor(
    send: (message: ShardMessage) => void,
    report: (topic: Topic) => Promise<Reports[Topic] | undefined>,
  ) {
    this.#send = send;
    this.#report = report;
  }

  /** Resolves with `undefined` if the other process doesn't respond in time. */
  async request<Name extends Topic>(topic: Name, timeoutMs: number): Promise<Reports[Name] | undefined> {
    const id = ++this.#lastId;
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const timer = setTimeout(resolve, timeoutMs).unref();
    this.#waiting.set(id, resolve);
    this.#send({ kind: 'request', id, topic });
    const value = await promise;
    clearTimeout(timer);
    this.#waiting.delete(id);
    return value as Reports[Name] | undefined;
  }

  /** Handles requests and responses, and ignores other messages. */
  receive(message: ShardMessage): void {
    if (message.kind === 'response') this.#waiting.get(message.id)?.(message.value);
    if (message.kind === 'request')
      void this.#report(message.topic).then((value) =>
        this.#send({ kind: 'response', id: message.id, value }),
      );
  }
}
