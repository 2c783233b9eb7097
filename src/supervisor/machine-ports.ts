/**
 * The client and HTTP ports of a machine with shards. The supervisor only accepts connections, and passes their file descriptors to
 * the shards, so no request pays for an extra hop. A shard that gets a request for `/metrics` or `/readyz` asks the supervisor to
 * combine the reports of all shards. TLS, the HTTP API and the console therefore work as they do on a node without shards.
 */

import { createServer, type Server, type Socket } from 'node:net';
import { listen } from '../env/listen.ts';
import type { Readiness } from '../observe/http.ts';
import {
  type PortName,
  type ReadinessLevel,
  ShardChannel,
  type ShardMessage,
  type Topic,
} from '../server/shard-channel.ts';
import { mergedMetrics } from './merged-metrics.ts';
import { checkIntervalMs, type Hang, ShardWatchdog } from './shard-watchdog.ts';

type Send = (shard: string, message: ShardMessage, socket?: Socket) => void;

interface Shard {
  readonly id: string;
  readonly channel: ShardChannel;
  readonly watchdog: ShardWatchdog;
  readonly open: Set<PortName>;
  /** The connections that the shard hasn't acknowledged, by ID. */
  readonly passed: Map<number, Connection>;
  /** The ID of the machine's newest connection when the latest ping was sent. */
  pingedAfter: number;
  /** The level in the shard's latest pong. */
  readiness: ReadinessLevel;
  hasBeenReady: boolean;
  isDrained: boolean;
}

interface Connection {
  readonly port: PortName;
  readonly socket: Socket;
  /** The shards that were sent this connection, but didn't receive it. */
  readonly lostBy: readonly Shard[];
}

const waitingPerShardMax = 1024;
const reportMsMax = 3_000;

export class MachinePorts {
  readonly #send: Send;
  readonly #shards: readonly Shard[];
  readonly #listeners: Server[] = [];
  /** For each port, the shards in the order in which they get the next connections. */
  readonly #queues: Record<PortName, Set<Shard>>;
  readonly #checks: NodeJS.Timeout;
  /** The number of connections that are waiting for a shard to respond. */
  #waiting = 0;
  #lastConnectionId = 0;
  #isStopping = false;
  /** Resolves when a shard responds to a ping, opens or closes a port, hangs or exits. */
  #changed = Promise.withResolvers<void>();

  /** `onHang` is called only for a shard that serves clients. One that is starting may be busy with a long recovery. */
  constructor(ids: readonly string[], send: Send, onHang: (id: string, hang: Hang) => void) {
    this.#send = send;
    this.#shards = ids.map((id) => ({
      id,
      channel: new ShardChannel(
        (message) => send(id, message),
        (topic) => this.#report(topic),
      ),
      watchdog: new ShardWatchdog(() => this.#ping(id)),
      open: new Set(),
      passed: new Map(),
      pingedAfter: 0,
      readiness: 'unready',
      hasBeenReady: false,
      isDrained: false,
    }));
    this.#queues = { client: new Set(this.#shards), http: new Set(this.#shards) };
    this.#checks = setInterval(() => {
      for (const { id, open, watchdog } of this.#shards) {
        const hang = open.size === 0 ? undefined : watchdog.check();
        if (hang === undefined) continue;
        this.#wakeWaiting();
        if (open.has('client')) onHang(id, hang);
      }
      // Notice when the machine becomes ready, even if no load balancer is asking yet.
      if (this.#shards.some(({ hasBeenReady }) => !hasBeenReady)) void this.#readiness('readiness');
    }, checkIntervalMs).unref();
  }

  /** Resolves with the bound port. Rejects with the system error if the address can't be bound. */
  async listen(name: PortName, host: string, port: number, aliases?: readonly string[]): Promise<number> {
    const listener = createServer({ pauseOnConnect: true }, (socket) => {
      socket.on('error', () => socket.destroy());
      void this.#pass({ port: name, socket, lostBy: [] });
    });
    this.#listeners.push(listener);
    return await listen(listener, { host, port, aliases });
  }

  /** From now on, no shard stops until all have drained, because a request in flight on one shard may need another. */
  stopTogether(): void {
    this.#isStopping = true;
  }

  close(): void {
    clearInterval(this.#checks);
    for (const listener of this.#listeners) listener.close();
  }

  receive(id: string, message: ShardMessage): void {
    const shard = this.#shard(id);
    if (message.kind === 'adopted') release(shard, message.id);
    else if (message.kind === 'pong') this.#responded(shard, message.readiness);
    else if (message.kind === 'drained') this.#drained(shard);
    else if (message.kind !== 'port') shard.channel.receive(message);
    else if (message.isOpen) shard.open.add(message.port);
    else shard.open.delete(message.port);
    if (message.kind === 'pong' || message.kind === 'port') this.#wakeWaiting();
  }

  exited(id: string): void {
    const shard = this.#shard(id);
    shard.open.clear();
    shard.readiness = 'unready';
    shard.watchdog.reset(false);
    // The shard may have read from these connections, so no other shard can take them over.
    for (const connectionId of shard.passed.keys()) release(shard, connectionId);
    this.#wakeWaiting();
    this.#releaseDrained();
  }

  #ping(id: string): void {
    this.#shard(id).pingedAfter = this.#lastConnectionId;
    this.#send(id, { kind: 'ping' });
  }

  /**
   * Node.js silently drops a connection's message if the shard has no file descriptor left for it. Messages arrive in order, so a
   * connection that was sent before the ping and is still unacknowledged was dropped. Nothing has read from it yet.
   */
  #responded(shard: Shard, readiness: ReadinessLevel): void {
    const lost = [...shard.passed].filter(([id]) => id <= shard.pingedAfter);
    shard.readiness = readiness;
    shard.watchdog.reset(true);
    for (const [id] of lost) shard.passed.delete(id);
    for (const [, connection] of lost)
      void this.#pass({ ...connection, lostBy: [...connection.lostBy, shard] });
  }

  #drained(shard: Shard): void {
    shard.isDrained = true;
    this.#releaseDrained();
  }

  #releaseDrained(): void {
    const isBusy = ({ isDrained, open, watchdog }: Shard): boolean =>
      !isDrained && open.has('http') && !watchdog.isHung;
    if (this.#isStopping && this.#shards.some(isBusy)) return;
    for (const shard of this.#shards.filter(({ isDrained }) => isDrained)) {
      this.#send(shard.id, { kind: 'may-stop' });
      // Unless the machine is stopping, the shard may be started again.
      shard.isDrained = this.#isStopping;
    }
  }

  #wakeWaiting(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  #shard(id: string): Shard {
    return this.#shards.find((shard) => shard.id === id) as Shard;
  }

  async #pass(connection: Connection): Promise<void> {
    const { port, socket } = connection;
    const isFull = ++this.#waiting > waitingPerShardMax * this.#shards.length;
    const shard = isFull ? undefined : await this.#nextShard(connection);
    this.#waiting--;
    if (socket.destroyed) return;
    if (shard === undefined) {
      socket.resetAndDestroy();
      return;
    }
    const id = ++this.#lastConnectionId;
    shard.passed.set(id, connection);
    this.#send(shard.id, { kind: 'connection', port, id }, socket);
  }

  /**
   * The readiest shards take turns. A connection can't be taken back once it has been passed, so the shard must first respond to a
   * ping. If none does, this waits for the first one that recovers. Returns `undefined` if no shard can take the connection.
   */
  async #nextShard({ port, lostBy }: Connection): Promise<Shard | undefined> {
    const queue = this.#queues[port];
    const candidates = (): Shard[] => readiest(queue, port).filter((shard) => !lostBy.includes(shard));
    // Don't wait for the next check to learn that a shard has become ready, or a burst of connections would miss it.
    for (const { open, readiness, watchdog } of this.#shards)
      if (open.has(port) && readiness !== 'strictly-ready') void watchdog.responds();
    for (let shards = candidates(); shards.length > 0; shards = candidates()) {
      const changed = this.#changed.promise;
      for (const shard of shards) {
        queue.delete(shard);
        queue.add(shard);
        if ((await shard.watchdog.responds()) && candidates().includes(shard)) return shard;
      }
      await changed;
    }
    return undefined;
  }

  async #report(topic: Topic): Promise<string | Readiness> {
    if (topic !== 'metrics') return await this.#readiness(topic);
    const serving = this.#shards.filter(({ open, watchdog }) => open.has('http') && !watchdog.isHung);
    const texts = await Promise.all(serving.map(({ channel }) => channel.request('metrics', reportMsMax)));
    return mergedMetrics(serving.map(({ id }, index) => [id, texts[index] ?? '']));
  }

  /**
   * A machine becomes ready when all its shards are, so that a rolling restart waits for them. It then stays ready as long as one
   * shard is, because that shard can serve the machine's clients. The strict check always requires all shards. So does the
   * `synced` check, unless the cluster would be left without a machine that passes it.
   */
  async #readiness(topic: Exclude<Topic, 'metrics'>): Promise<Readiness> {
    const hasBeenReady = this.#shards.every((shard) => shard.hasBeenReady);
    const early = Promise.withResolvers<readonly string[]>();
    const problemsOf = async (shard: Shard): Promise<readonly string[]> => {
      if (!shard.open.has('http')) return [`${shard.id}: the shard is not running`];
      const state = shard.watchdog.isHung ? undefined : await shard.channel.request(topic, reportMsMax);
      if (state?.kind !== 'ready') return [`${shard.id}: ${state?.reason ?? 'the shard is not responding'}`];
      shard.hasBeenReady = true;
      if (hasBeenReady && (topic === 'readiness' || state.isLastResort)) early.resolve([]);
      return [];
    };
    const all = Promise.all(this.#shards.map(problemsOf)).then((lists) => lists.flat());
    const problems = await Promise.race([early.promise, all]);
    return problems.length === 0 ? { kind: 'ready' } : { kind: 'unready', reason: problems.join('; ') };
  }
}

/** Closes the supervisor's copy of a connection. */
function release({ passed }: Shard, id: number): void {
  passed.get(id)?.socket.destroy();
  passed.delete(id);
}

/**
 * Returns the shards that are best able to serve a port. An unready shard qualifies only if no other is ready, because the machine
 * must then still respond to health checks and to the commands that repair the cluster, as an unready node does.
 */
function readiest(shards: Iterable<Shard>, port: PortName): Shard[] {
  const serving = [...shards].filter(({ open }) => open.has(port));
  const best = Math.max(...serving.map(rankOf));
  return serving.filter((shard) => rankOf(shard) === best);
}

function rankOf({ open, readiness, watchdog }: Shard): number {
  if (watchdog.isHung) return 0;
  // The shard is starting or draining, so it rejects all API requests.
  if (!open.has('client')) return 1;
  return { unready: 2, ready: 3, 'strictly-ready': 4 }[readiness];
}
