/** The state of the tombstone model: disks, processes and in-flight messages. */

import { crc32 } from 'node:zlib';
import type { VersionedRecord } from '../../src/core/causality/record.ts';
import { encodeRecord } from '../../src/core/causality/record-codec.ts';
import { type HandshakeStore, isSameProcess, type StoreProcess } from '../../src/core/store-process.ts';
import type { EndedExchange, Fence, PeerExchanges } from '../../src/storage/core/stored-exchanges.ts';

export const graceMs = 1_000;
export const messageMs: number = graceMs / 2;
export const names: readonly string[] = ['a', 'b', 'c'];

export interface Hint {
  readonly to: number;
  readonly record: VersionedRecord;
  readonly receiverMark: number;
  /** In the holder's running time. */
  readonly keptAtMs: number;
}

/** The contents of a disk. Only the disk's own node mutates them. */
export interface Disk {
  replica: number;
  former: { readonly replicaId: number; readonly mark: number } | undefined;
  born: number;
  mark: number;
  runningMs: number;
  epoch: number;
  record: VersionedRecord | undefined;
  entry: { readonly atMs: number; readonly digest: string } | undefined;
  comparisons: Map<number, PeerExchanges>;
  fences: Map<number, Fence>;
  hints: Hint[];
  collectedMark: number;
}

export interface Node {
  readonly index: number;
  disk: Disk;
  older: Disk[];
  up: boolean;
  stillUntilMs: number;
  skewMs: number;
  process: StoreProcess;
  /** The peers with which this process has completed a handshake in both directions. */
  readonly friends: Set<number>;
  readonly latest: Map<number, EndedExchange>;
  /** The latest watermark of each peer's store. */
  readonly heard: Map<number, { process: StoreProcess; mark: number }>;
  /** True after a restart from an old disk. The node assigns no dots until all peers have seen it. */
  unproven: boolean;
}

export interface Message {
  readonly to: number;
  readonly record: VersionedRecord;
  readonly untilMs: number;
  /** The stalled process that holds this message and sends it on resuming. */
  readonly heldBy: Node | undefined;
}

export interface Compared {
  readonly from: number;
  readonly to: number;
  readonly startedAtMs: number;
  readonly process: StoreProcess;
  readonly peerProcess: StoreProcess;
  exchanged: boolean;
}

const digests = new WeakMap<VersionedRecord, string>();
export function digestOf(record: VersionedRecord): string {
  let digest = digests.get(record);
  if (digest === undefined) {
    digest = Buffer.from(encodeRecord(record, crc32)).toString('latin1');
    digests.set(record, digest);
  }
  return digest;
}

export function markOf(node: Node, peer: Node): number {
  return node.heard.get(peer.index)?.mark ?? 0;
}

export function isEarlier(store: HandshakeStore, process: StoreProcess, mark: number): boolean {
  return store.replicaId === process.replicaId && !isSameProcess(process, store) && store.openedAtMark < mark;
}

export function pair(one: Node, other: Node): string {
  return [one.index, other.index].sort().join('-');
}

export function least(times: readonly (number | undefined)[]): number | undefined {
  let result: number | undefined = Number.POSITIVE_INFINITY;
  for (const time of times)
    result = result === undefined || time === undefined ? undefined : Math.min(result, time);
  return result;
}

export function copyOf(disk: Disk): Disk {
  return {
    ...disk,
    comparisons: new Map(disk.comparisons),
    fences: new Map(disk.fences),
    hints: [...disk.hints],
  };
}
