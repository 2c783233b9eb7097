/**
 * The client and HTTP ports of a machine with shards. The supervisor only accepts connections, and passes their file descriptors to
 * the shards, so no request pays for an extra hop. A shard that gets a request for `/metrics` or `/readyz` asks the supervisor to
 * combine the reports of all shards. TLS, the HTTP API and the console therefore work as they do on a node without shards.
 */

import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import type { Readiness } from '../observe/http.ts';
import { mergedMetrics } from './merged-metrics.ts';
import { type PortName, ShardChannel, type ShardMessage, type Topic } from './shard-channel.ts';

type Send = (shard: string, message: ShardMessage, socket?: Socket) => void;

interface Shard {
  readonly id: string;
  readonly channel: ShardChannel;
  readonly open: Set<PortName>;
  /** The connections that the shard hasn't acknowledged, oldest first. */
  readonly passed: Socket[];
  hasBeenReady: boolean;
}

const passedMax = 1024;
const reportMsMax = 3_000;

export class MachinePorts {
  readonly #send: Send;
  readonly #shards: readonly Shard[];
  readonly #listeners: Server[] = [];
  /** For each port, the shards in the order in which they get the next connections. */
  readonly #queues: Record<PortName, Set<Shard>>;

  constructor(ids: readonly string[], send: Send) {
    this.#send = send;
    this.#shards = ids.map((id) => ({
      id,
      channel: new ShardChannel(
        (message) => send(id, message),
        (topic) => this.#report(topic),
      ),
      open: new Set(),
      passed: [],
      hasBeenReady: false,
    }));
    this.#queues = { client: new Set(this.#shards), http: new Set(this.#shards) };
  }

  /** Resolves with the bound port. Rejects with the system error if the address can't be bound. */
  async listen(name: PortName, host: string, port: number): Promise<number> {
    const listener = createServer({ pauseOnConnect: true }, (socket) => this.#pass(name, socket));
    this.#listeners.push(listener);
    await once(listener.listen(port, host), 'listening');
    // Ignore accept errors, such as running out of memory or file descriptors. The next accept may succeed.
    listener.on('error', () => {});
    return (listener.address() as { readonly port: number }).port;
  }

  close(): void {
    for (const listener of this.#listeners) listener.close();
  }

  receive(id: string, message: ShardMessage): void {
    const shard = this.#shard(id);
    if (message.kind === 'adopted') shard.passed.shift();
    else if (message.kind !== 'port') shard.channel.receive(message);
    else if (message.isOpen) shard.open.add(message.port);
    else shard.open.delete(message.port);
  }

  exited(id: string): void {
    const { open, passed } = this.#shard(id);
    open.clear();
    for (const socket of passed.splice(0)) socket.destroy();
  }

  #shard(id: string): Shard {
    return this.#shards.find((shard) => shard.id === id) as Shard;
  }

  /** The shards take turns. One that has stalled acknowledges nothing, so it gets no more connections while the others keep up. */
  #pass(port: PortName, socket: Socket): void {
    socket.on('error', () => socket.destroy());
    const queue = this.#queues[port];
    const [shard] = [...queue]
      .filter(({ open }) => open.has(port))
      .sort((a, b) => a.passed.length - b.passed.length);
    if (shard === undefined || shard.passed.length >= passedMax) {
      socket.resetAndDestroy();
      return;
    }
    queue.delete(shard);
    queue.add(shard);
    shard.passed.push(socket);
    this.#send(shard.id, { kind: 'connection', port }, socket);
  }

  async #report(topic: Topic): Promise<string | Readiness> {
    if (topic !== 'metrics') return await this.#readiness(topic);
    const serving = this.#shards.filter(({ open }) => open.has('http'));
    const texts = await Promise.all(serving.map(({ channel }) => channel.request('metrics', reportMsMax)));
    return mergedMetrics(serving.map(({ id }, index) => [id, texts[index] ?? '']));
  }

  /**
   * A machine becomes ready when all its shards are, so that a rolling restart waits for them. It then stays ready as long as one
   * shard is, because that shard can serve the machine's clients. The strict check always requires all shards.
   */
  async #readiness(topic: Exclude<Topic, 'metrics'>): Promise<Readiness> {
    const needsAll = topic === 'strict-readiness' || this.#shards.some(({ hasBeenReady }) => !hasBeenReady);
    const early = Promise.withResolvers<readonly string[]>();
    const problemsOf = async (shard: Shard): Promise<readonly string[]> => {
      if (!shard.open.has('http')) return [`${shard.id}: the shard is not running`];
      const state = await shard.channel.request(topic, reportMsMax);
      if (state?.kind !== 'ready') return [`${shard.id}: ${state?.reason ?? 'the shard is not responding'}`];
      shard.hasBeenReady = true;
      if (!needsAll) early.resolve([]);
      return [];
    };
    const all = Promise.all(this.#shards.map(problemsOf)).then((lists) => lists.flat());
    const problems = await Promise.race([early.promise, all]);
    return problems.length === 0 ? { kind: 'ready' } : { kind: 'unready', reason: problems.join('; ') };
  }
}
