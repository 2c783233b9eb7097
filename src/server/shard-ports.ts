/** A shard's side of its machine's ports (machine-ports.ts). The shard serves those connections like the ones on its own ports. */

import type { Socket } from 'node:net';
import { startServer } from '../grpc-server/server.ts';
import { type HttpDependencies, type Readiness, type ReadinessCheck, startHttp } from '../observe/http.ts';
import type { Logger } from '../observe/log.ts';
import {
  type PortName,
  type ReadinessLevel,
  ShardChannel,
  type ShardMessage,
  type Topic,
} from './shard-channel.ts';

/** This is longer than the supervisor waits for the other shards. */
const supervisorMsMax = 5_000;
const noSupervisor = "the machine's supervisor is not responding";
/** Every new connection causes a ping, and while a member is down, the readiness check visits every partition. */
const readinessAgeMsMax = 100;
const checkOfTopic = {
  readiness: undefined,
  'strict-readiness': 'strict',
  'synced-readiness': 'synced',
} as const;

export class ShardPorts {
  readonly #log: Logger;
  readonly #machineHttpPort: number;
  readonly #channel = new ShardChannel(send, (topic) => this.#report(topic));
  readonly #ports = new Map<PortName, { adopt?(socket: Socket): void }>();
  readonly #mayStop = Promise.withResolvers<void>();
  #own: HttpDependencies | undefined;
  #checked: { readonly level: ReadinessLevel; readonly atMs: number } | undefined;

  constructor(log: Logger, machineHttpPort: number) {
    this.#log = log;
    this.#machineHttpPort = machineHttpPort;
    process.on('message', (received, socket) => {
      const message = received as ShardMessage;
      if (message.kind === 'connection') this.#adopt(message, socket as Socket | undefined);
      else if (message.kind === 'ping') send({ kind: 'pong', readiness: this.#readinessLevel() });
      else if (message.kind === 'may-stop') this.#mayStop.resolve();
      else this.#channel.receive(message);
    });
  }

  readonly openClientPort: typeof startServer = async (dependencies, options) => {
    const server = await startServer(dependencies, options);
    this.#open('client', server);
    const { drain, close } = server;
    server.close = () => {
      this.close('client');
      return close();
    };
    server.drain = async (boundMs) => {
      const bound = setTimeout(this.#mayStop.resolve, boundMs);
      const isFinished = await drain(boundMs);
      // A supervisor that has exited can't respond.
      if (process.connected) {
        process.once('disconnect', this.#mayStop.resolve);
        send({ kind: 'drained' });
        await this.#mayStop.promise;
      }
      clearTimeout(bound);
      return isFinished;
    };
    return server;
  };

  readonly openHttpPort: typeof startHttp = async (dependencies, options) => {
    const machine = {
      port: this.#machineHttpPort,
      metricsText: async (): Promise<string> => {
        const text = await this.#channel.request('metrics', supervisorMsMax);
        if (text === undefined) throw new Error(noSupervisor);
        return text;
      },
      readiness: async (check?: ReadinessCheck): Promise<Readiness> =>
        (await this.#channel.request(check ? `${check}-readiness` : 'readiness', supervisorMsMax)) ?? {
          kind: 'unready',
          reason: noSupervisor,
        },
    };
    const http = await startHttp({ ...dependencies, machine }, options);
    this.#own = dependencies;
    this.#open('http', http);
    return {
      ...http,
      close: () => {
        this.close('http');
        return http.close();
      },
    };
  };

  /** Makes the supervisor pass the port's new connections to the other shards. */
  close(port: PortName): void {
    this.#ports.delete(port);
    send({ kind: 'port', port, isOpen: false });
  }

  #open(port: PortName, server: { adopt?(socket: Socket): void }): void {
    this.#ports.set(port, server);
    this.#checked = undefined;
    send({ kind: 'port', port, isOpen: true });
  }

  #readinessLevel(): ReadinessLevel {
    const nowMs = performance.now();
    if (this.#checked === undefined || nowMs - this.#checked.atMs > readinessAgeMsMax) {
      const passes = (check?: ReadinessCheck): boolean => this.#own?.readiness(check).kind === 'ready';
      const level = passes('strict') ? 'strictly-ready' : passes() ? 'ready' : 'unready';
      this.#checked = { level, atMs: nowMs };
    }
    return this.#checked.level;
  }

  /** `socket` is missing if the supervisor closed it while the message was queued. */
  #adopt({ id, port }: { readonly id: number; readonly port: PortName }, socket: Socket | undefined): void {
    send({ kind: 'adopted', id });
    if (socket === undefined) return;
    const server = this.#ports.get(port);
    if (server === undefined) socket.destroy();
    else server.adopt?.(socket.setNoDelay());
  }

  async #report(topic: Topic): Promise<string | Readiness | undefined> {
    if (topic !== 'metrics') return this.#own?.readiness(checkOfTopic[topic]);
    return await this.#own?.metrics.text().catch((error: unknown) => {
      this.#log.error({ error }, 'failed to collect the metrics');
      return undefined;
    });
  }
}

/** Sending fails only if the supervisor has exited, and the shard then stops. */
function send(message: ShardMessage): void {
  process.send?.(message, () => {});
}
