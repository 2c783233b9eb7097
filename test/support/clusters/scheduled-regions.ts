/** In-process nodes in regions for tests of exact schedules. A test can cut links, delay single calls, and restart or wipe nodes. */

import { PeerLinks } from '../../../src/cli/dev/cuttable-network.ts';
import type { Config } from '../../../src/config/config.ts';
import { parseConfig } from '../../../src/config/parse-config.ts';
import type { FrameStream, Network } from '../../../src/env/network.ts';
import { ExchangeRequest } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { NodeState } from '../../../src/gen/kindred/v1/topology.ts';
import { Node } from '../../../src/node/node.ts';
import { silentLogger } from '../../../src/observe/log.ts';
import type { CallBody } from '../../../src/peer-link/peer-calls.ts';
import { freePorts } from '../../../tools/free-ports.ts';
import { type Clients, clientsOf } from '../grpc/client-port.ts';
import { BreakableEngine } from './local-nodes.ts';
import { until } from './real-cluster.ts';

/** Keeps its data when its node stops. */
class LastingEngine extends BreakableEngine {
  override async close(): Promise<void> {}
}

interface Member {
  readonly id: string;
  readonly address: string;
  readonly peerPort: number;
  readonly links: PeerLinks;
  config: Config;
  engine: LastingEngine;
  running?: { readonly node: Node; readonly clients: Clients } | undefined;
}

export interface HeldCalls {
  /** The number of calls that have been delayed. */
  readonly count: number;
  /** Sends the delayed calls, and delays no more. */
  release(): void;
}

type CallFilter = (call: CallBody, from: string, to: string) => boolean;

const patienceMs = 120_000;

export class ScheduledRegions {
  readonly #members: readonly Member[];
  #hold: { readonly matches: CallFilter; readonly sends: (() => void)[] } | undefined;

  private constructor(members: readonly Member[]) {
    this.#members = members;
  }

  /** Starts no nodes. IDs are `eu1`, `eu2` and so on. `adjust` may set values that validation would reject. */
  static async plan(
    sizes: Readonly<Record<string, number>>,
    settings: Readonly<Record<string, unknown>>,
    adjust: (config: Config) => Config = (config) => config,
  ): Promise<ScheduledRegions> {
    const named = Object.entries(sizes).flatMap(([region, count]) =>
      Array.from({ length: count }, (_, at) => ({ id: `${region}${at + 1}`, region, host: '127.0.0.1' })),
    );
    const ports = await freePorts(3 * named.length);
    const members = named.map((member, at) => {
      const [client_port, peer_port, http_port] = ports.slice(3 * at) as [number, number, number];
      return { ...member, client_port, peer_port, http_port };
    });
    const shared = {
      cluster: { id: 'local', partitions: 16 },
      members,
      storage: { engine: 'memory' },
      ...settings,
    };
    return new ScheduledRegions(
      members.map(({ id, client_port, peer_port }) => ({
        id,
        address: `127.0.0.1:${client_port}`,
        peerPort: peer_port,
        links: new PeerLinks(),
        config: adjust(
          parseConfig({ file: { name: 'test', text: JSON.stringify({ ...shared, node: id }) } }).config,
        ),
        engine: new LastingEngine(),
      })),
    );
  }

  get ids(): readonly string[] {
    return this.#members.map(({ id }) => id);
  }

  node(id: string): Node {
    return this.#running(id).node;
  }

  on(id: string): Clients {
    return this.#running(id).clients;
  }

  addressOf(id: string): string {
    return this.#member(id).address;
  }

  async start(ids: readonly string[] = this.ids): Promise<void> {
    const started = ids.map(async (id) => {
      const member = this.#member(id);
      const node = await Node.start(member.config, {
        log: silentLogger(),
        openEngine: async () => member.engine,
        wrapNetwork: (network) => this.#holding(id, member.links.wrap(network)),
      });
      member.running = { node, clients: clientsOf(member.address) };
    });
    await Promise.all(started);
  }

  async stop(ids: readonly string[] = this.ids): Promise<void> {
    const stopped = ids.map(async (id) => {
      const member = this.#member(id);
      const { running } = member;
      member.running = undefined;
      running?.clients.channel.close();
      await running?.node.stop({ deadlineMs: 0 });
    });
    await Promise.all(stopped);
  }

  /** Gives stopped nodes empty disks. */
  wipe(ids: readonly string[]): void {
    for (const id of ids) this.#member(id).engine = new LastingEngine();
  }

  /** Flips a bit in every record of a stopped node. */
  async corruptRecords(id: string): Promise<void> {
    const { engine } = this.#member(id);
    for await (const [key, value] of engine.entries({ from: Uint8Array.of(1), to: Uint8Array.of(2) }))
      await engine.write([{ kind: 'put', key, value: value.with(5, (value[5] as number) ^ 64) }], {
        sync: true,
      });
  }

  /** Changes the configuration of a node's next start. */
  configure(id: string, adjust: (config: Config) => Config): void {
    const member = this.#member(id);
    member.config = adjust(member.config);
  }

  async ready(): Promise<void> {
    await this.cut([]);
    await until(async () => this.ids.every((id) => this.node(id).unreadyReason === undefined), patienceMs);
  }

  /** Separates the listed nodes from the others, and heals any earlier cut. Resolves once every node has noticed. */
  async cut(ids: readonly string[]): Promise<void> {
    const isCut = (one: string, other: string): boolean => ids.includes(one) !== ids.includes(other);
    for (const { id, links } of this.#members) {
      const cutPorts = this.#members.filter((peer) => isCut(id, peer.id)).map(({ peerPort }) => peerPort);
      links.update({ sequence: 0, cutPorts });
    }
    for (const id of this.ids) {
      await until(async () => {
        const { topology } = await this.on(id).topology.getTopology({});
        const expected = (peer: string): NodeState =>
          isCut(id, peer) ? NodeState.NODE_STATE_FAILED : NodeState.NODE_STATE_UP;
        return topology?.nodes.every((peer) => peer.state === expected(peer.id)) === true;
      }, patienceMs);
    }
  }

  /** Delays the matching calls, while other calls on the same connections overtake them. */
  hold(matches: CallFilter): HeldCalls {
    const sends: (() => void)[] = [];
    this.#hold = { matches, sends };
    return {
      get count() {
        return sends.length;
      },
      release: () => {
        this.#hold = undefined;
        for (const send of sends) send();
      },
    };
  }

  #holding(from: string, network: Network): Network {
    return {
      listen: (address, accept) => network.listen(address, accept),
      dial: (address, channel, ...options) => {
        const stream = network.dial(address, channel, ...options);
        const to = this.#members.find(({ peerPort }) => peerPort === address.port)?.id ?? '';
        if (channel !== 'background') return stream;
        return {
          send: (frame) => this.#send(stream, frame, from, to),
          onFrame: (listener) => stream.onFrame(listener),
          onDrain: (listener) => stream.onDrain(listener),
          onClose: (listener) => stream.onClose(listener),
          close: () => stream.close(),
        };
      },
    };
  }

  #send(stream: FrameStream, frame: Uint8Array, from: string, to: string): boolean {
    const hold = this.#hold;
    if (hold === undefined) return stream.send(frame);
    const request = ExchangeRequest.decode(frame);
    const held = request.calls.filter(({ call }) => call !== undefined && hold.matches(call, from, to));
    if (held.length === 0) return stream.send(frame);
    const late = ExchangeRequest.encode({ ...request, calls: held }).finish();
    hold.sends.push(() => stream.send(late));
    const calls = request.calls.filter((call) => !held.includes(call));
    return calls.length === 0 || stream.send(ExchangeRequest.encode({ ...request, calls }).finish());
  }

  #member(id: string): Member {
    const member = this.#members.find((each) => each.id === id);
    if (member === undefined) throw new Error(`${id} is not a member`);
    return member;
  }

  #running(id: string): NonNullable<Member['running']> {
    const { running } = this.#member(id);
    if (running === undefined) throw new Error(`${id} is not running`);
    return running;
  }
}
