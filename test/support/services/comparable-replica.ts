/** Wired nodes for anti-entropy tests. Their links deliver every call and count its size on the wire. */

import { isLive } from '../../../src/core/causality/record.ts';
import { decodeRecord } from '../../../src/core/causality/record-codec.ts';
import type { NodeId, PartitionId } from '../../../src/core/identity.ts';
import { type Hello, ReplicaError_Kind } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { encodeCalls, encodeReplies } from '../../../src/peer-link/call-frames.ts';
import type { CallOutcome } from '../../../src/peer-link/call-outcome.ts';
import { type CallBody, replicaError } from '../../../src/peer-link/peer-calls.ts';
import type { ExchangeLink } from '../../../src/repair/anti-entropy/exchange-peer.ts';
import type { ExchangeRunDependencies } from '../../../src/repair/anti-entropy/exchange-run.ts';
import { HistoryTransfer } from '../../../src/repair/anti-entropy/history-transfer.ts';
import { coordinate, intentOf, written } from './single-replica.ts';
import {
  helloOf,
  keyOf,
  type NodeOptions,
  replace,
  replyOf,
  type WiredNode,
  wiredNode,
} from './wired-node.ts';

export interface ComparableOptions extends NodeOptions {
  /** Selects the keys whose tombstones count as past the grace period. */
  readonly isAged?: (recordKey: Uint8Array) => boolean;
}

export class ComparableReplica {
  readonly node: WiredNode;
  readonly id: NodeId;
  readonly records: WiredNode['records'];
  readonly store: WiredNode['store']['records'];
  readonly trees: WiredNode['trees'];
  /** The number and wire size of outgoing calls. */
  readonly traffic = { calls: 0, bytes: 0 };
  /** The replica's handshake. A different generation means a different process. */
  hello: Hello;
  /** Runs before each call. A returned outcome replaces the call. */
  intercept: (body: CallBody) => CallOutcome | undefined = () => undefined;

  private constructor(node: WiredNode) {
    this.node = node;
    this.id = node.self;
    this.records = node.records;
    this.store = node.store.records;
    this.trees = node.trees;
    this.hello = helloOf(node);
  }

  static async open(self: string, { isAged, ...options }: ComparableOptions): Promise<ComparableReplica> {
    const node = await wiredNode({ ...options, self });
    replace(node.storeState, { isComplete: true, worstOf: () => 'complete' });
    const isTombstone = (record: Uint8Array): boolean =>
      !decodeRecord(record).versions.some((version) => isLive(version, 0));
    if (isAged) replace(node.tombstones, { isAged: (key, record) => isAged(key) && isTombstone(record) });
    return new ComparableReplica(node);
  }

  /** Writes a version on this replica only, and resolves with the record. An `undefined` value deletes the key. */
  async write(key: string, value: string | undefined, bucket = 'default'): Promise<Uint8Array> {
    const options = { sync: false, forgetCorrupt: false, peers: 'quorum' } as const;
    return written(
      await coordinate(this.node, this.records.place(keyOf(key, bucket)), intentOf(value), options),
    ).bytes;
  }

  async receive(key: string, record: Uint8Array, bucket = 'default'): Promise<void> {
    await this.records.merge(keyOf(key, bucket), record, { sync: false, restoreCorrupt: false });
  }

  /** Returns the stored records by key, with `corrupt` in place of a corrupt record. */
  async contents(): Promise<Map<string, string>> {
    const all = new Map<string, string>();
    for (let partition = 0; partition < this.node.layout.partitions; partition++) {
      for await (const [key, read] of this.store.entries(partition as PartitionId)) {
        const what = read.kind === 'found' ? Buffer.from(read.record).toString('base64') : read.kind;
        all.set(Buffer.from(key).toString(), what);
      }
    }
    return all;
  }

  /** Links this node to the others, and returns what an exchange with them needs. */
  comparing(...others: readonly ComparableReplica[]): ExchangeRunDependencies {
    const { node } = this;
    replace(node.peers, { background: (peer) => this.#linkTo(others.find(({ id }) => id === peer)!) });
    return { ...node, history: new HistoryTransfer(node), passOn: node.relay.passOn };
  }

  #linkTo(other: ComparableReplica): ExchangeLink {
    const { traffic } = this;
    const { timers } = this.node.env;
    return {
      isTransferring: false,
      get peer() {
        return other.hello;
      },
      call: (body, timeoutMs, callback, mapVersion) => {
        timers.endOfTick(() => {
          const instead = other.intercept(body);
          if (instead !== undefined) return callback(instead);
          const { version } = other.node.layout;
          if (mapVersion !== version) {
            const reply = replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, 'another map', version);
            return callback({ kind: 'reply', reply });
          }
          traffic.calls++;
          traffic.bytes += encodeCalls(1, [{ id: traffic.calls, timeoutMs, call: body }]).length;
          void replyOf(other.node, this.id, body).then((reply) => {
            traffic.bytes += encodeReplies([{ id: traffic.calls, reply }]).length;
            timers.endOfTick(() => callback({ kind: 'reply', reply }));
          });
        });
      },
    };
  }
}
