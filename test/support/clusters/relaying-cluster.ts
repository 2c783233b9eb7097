/**
 * Wired nodes in several regions, on an in-memory network and a clock that advances only while a test waits. Anti-entropy doesn't
 * run, so a record arrives only through the write path or a hint. A node's region is named after the first letter of its ID.
 */

import { parseConfig } from '../../../src/config/parse-config.ts';
import type { Arrangement, ClusterMap } from '../../../src/core/cluster-map/cluster-map.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { MemoryNetwork } from '../../../src/env/memory-network.ts';
import type { FrameStream, Network, PeerChannel } from '../../../src/env/network.ts';
import { ExchangeRequest } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { Operation, OperationResult } from '../../../src/gen/kindred/v1/kv.ts';
import { type NodeParts, wireNode } from '../../../src/node/wiring/wiring.ts';
import type { Span, Tracer } from '../../../src/observe/tracing/span.ts';
import type { CallBody } from '../../../src/peer-link/peer-calls.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { BreakableEngine } from './local-nodes.ts';

const regions: Readonly<Record<string, string>> = { e: 'eu', u: 'us', a: 'ap' };

export interface Path {
  readonly from: string;
  readonly to: string;
  readonly channel: PeerChannel;
}

export interface SentCall extends Path {
  readonly call: CallBody;
  readonly placedBy: number;
}

export function crossesWan({ from, to }: Path): boolean {
  return from[0] !== to[0];
}

export function keyOf(key: string): Uint8Array {
  return recordKeyOf('default', Buffer.from(key));
}

export class RelayingCluster {
  readonly env: FakeEnv = new FakeEnv();
  /** The calls that carry a record or a write, in the order in which they were sent. */
  readonly sent: SentCall[] = [];
  /** The spans of the operations that ran with `spanOf`, each as the path of `name@node` from its root. */
  readonly spans: string[] = [];
  readonly engines: Map<string, BreakableEngine> = new Map();
  readonly #network = new MemoryNetwork({ env: this.env });
  readonly #nodes = new Map<string, NodeParts>();
  #isStalled: (path: Path) => boolean = () => false;
  #held: (() => void)[] = [];

  /** `bucket` has the settings of the default bucket, and `settings` adds configuration, both in the file format. */
  static async start(ids: string, bucket: object, settings: object = {}): Promise<RelayingCluster> {
    const cluster = new RelayingCluster();
    const members = ids
      .split(' ')
      .map((id, at) => ({ id, host: id, peer_port: 7000 + at, region: regions[id[0] as string] }));
    for (const { id } of members) {
      const file = {
        cluster: { id: 'relaying', partitions: 64 },
        members,
        node: id,
        buckets: [{ name: 'default', ...bucket }],
        storage: { engine: 'memory' },
        anti_entropy: { sync_empty_store: false },
        ...settings,
      };
      const { config } = parseConfig({ file: { name: 'test', text: JSON.stringify(file) } });
      const engine = new BreakableEngine();
      const tracer: Tracer = {
        request: () => undefined,
        peerCall: (name, { traceparent }) => cluster.spanOf(id, `${traceparent} ${name}@${id}`),
      };
      const overrides = {
        tracer,
        env: cluster.env,
        network: cluster.#networkOf(id),
        openEngine: async () => engine,
      };
      const parts = await cluster.finish(wireNode(config, overrides));
      cluster.engines.set(id, engine);
      cluster.#nodes.set(id, parts);
      await parts.peers.start(parts.peerCalls);
      parts.background.start();
      parts.replay.start();
    }
    await cluster.connected();
    return cluster;
  }

  node(id: string): NodeParts {
    return this.#nodes.get(id) as NodeParts;
  }

  /** Waits until every running node has links to all the others, and sees the stopped ones as down. */
  async connected(): Promise<void> {
    const isRight = ({ peers, layout }: NodeParts): boolean =>
      peers.hasJoined &&
      layout.others.every(({ id }) =>
        this.#nodes.has(id) ? peers.isUp(id) && peers.background(id).connected : !peers.isUp(id),
      );
    await this.until(() => [...this.#nodes.values()].every(isRight));
  }

  async stop(...ids: readonly string[]): Promise<void> {
    for (const id of ids) {
      const { peers, replay } = this.node(id);
      this.#nodes.delete(id);
      await this.finish(Promise.all([peers.stop(), replay.stop()]));
    }
    await this.connected();
  }

  /** Holds back the frames that dialers send on the matching paths, without closing anything. Releases the other frames. */
  stall(isStalled: (path: Path) => boolean): void {
    this.#isStalled = isStalled;
    for (const send of this.#held.splice(0)) send();
  }

  /** Gives the nodes, by default all of them, their next map without running a membership change. */
  adopt(
    present: Arrangement,
    change: ClusterMap['change'],
    ids: Iterable<string> = this.#nodes.keys(),
  ): void {
    for (const id of ids) {
      const { layout } = this.node(id);
      layout.adopt({ ...layout.map, number: layout.version + 1, present, change });
    }
  }

  /** Runs an operation as if a client had called the node. */
  async run(id: string, op: object, span?: Span): Promise<OperationResult> {
    const { keyValue, layout } = this.node(id);
    const bytes = Operation.encode(Operation.fromPartial({ op } as Operation)).finish();
    const running = keyValue.executeOperation(bytes, 2_000, 0, undefined, span, layout.region);
    return OperationResult.decode(await this.finish(running));
  }

  spanOf(id: string, path = ''): Span {
    this.spans.push(path);
    return {
      recordsKeys: false,
      context: () => ({ traceparent: path, tracestate: '' }),
      child: (name) => this.spanOf(id, `${path} ${name}@${id}`),
      rename: () => {},
      set: () => {},
      end: () => {},
    };
  }

  /** The running nodes that store the key's record. */
  holders(key: string): readonly string[] {
    return [...this.#nodes].flatMap(([id, { records }]) =>
      records.read(keyOf(key)).kind === 'found' ? id : [],
    );
  }

  /** The hints for the key on all running nodes, as `keeper>target`. */
  hints(key: string): readonly string[] {
    return [...this.#nodes].flatMap(([id, { store }]) =>
      [...store.hints.targets().keys()]
        .filter((target) => store.hints.get(target, keyOf(key)) !== undefined)
        .map((target) => `${id}>${target}`),
    );
  }

  /** The key's replicas in the region whose name begins with `letter`. */
  replicas(key: string, letter: string): readonly string[] {
    const [{ layout }] = [...this.#nodes.values()] as [NodeParts];
    return (layout.replicasOf(keyOf(key)) ?? []).filter((id) => id.startsWith(letter)).sort();
  }

  async until(condition: () => boolean): Promise<void> {
    const deadlineMs = this.env.clock.monotonicMs() + 60_000;
    for (let steps = 0; !condition(); steps++) {
      if (this.env.clock.monotonicMs() > deadlineMs) throw new Error('the condition was not met in a minute');
      await new Promise((resolve) => setImmediate(resolve));
      this.env.advance(steps < 100 ? 0.1 : 5);
    }
  }

  async elapse(durationMs: number): Promise<void> {
    const endMs = this.env.clock.monotonicMs() + durationMs;
    await this.until(() => this.env.clock.monotonicMs() >= endMs);
  }

  async finish<Result>(running: Promise<Result>): Promise<Result> {
    let hasEnded = false;
    const ended = (): void => {
      hasEnded = true;
    };
    running.then(ended, ended);
    await this.until(() => hasEnded);
    return await running;
  }

  #networkOf(from: string): Network {
    return {
      listen: (address, accept) => this.#network.listen(address, accept),
      dial: (address, channel) =>
        this.#observed(this.#network.dial(address, channel), { from, to: address.host, channel }),
    };
  }

  #observed(stream: FrameStream, path: Path): FrameStream {
    let isClosed = false;
    const send = (frame: Uint8Array): boolean => {
      if (isClosed) return false;
      if (!this.#isStalled(path)) return stream.send(frame);
      this.#held.push(() => send(frame));
      return true;
    };
    return {
      send: (frame) => {
        if (path.channel === 'data' || path.channel === 'background') this.#record(path, frame);
        return send(frame);
      },
      onFrame: (listener) => stream.onFrame(listener),
      onDrain: (listener) => stream.onDrain(listener),
      onClose: (listener) => stream.onClose(listener),
      close: () => {
        isClosed = true;
        stream.close();
      },
    };
  }

  #record(path: Path, frame: Uint8Array): void {
    const { calls, layoutVersion: placedBy } = ExchangeRequest.decode(frame);
    for (const { call } of calls)
      if (call !== undefined && ['merge', 'relay', 'keepHint', 'forwarded'].includes(call.$case))
        this.sent.push({ ...path, call, placedBy });
  }
}
