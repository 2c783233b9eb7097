/**
 * A watch's resume point: its position in each followed replica's log, and its failover positions. The token payload (see
 * stream-tokens.ts):
 *
 *     u8          `isSynced`: 1 if all existing data has been sent or can be read, otherwise 0
 *     u32         the assignment of partitions to replicas: `planSum`
 *     varint      the map version
 *     varint      the number of followed replicas, then in list order a place and varint `readTo - position` for each
 *     varint      the number of `others`, then a place for each
 *     varint      the number of `ahead`, then a place for each
 *     u8          `mayExpire`
 *     varint      `sent.othersSentAt`
 *     varint      the number of `sent.recent`, then u32 key and varint `sentAt`, replica, epoch and counter for each
 *
 * A place is a varint length, the node ID in ASCII, the varint log name and the varint position. Tokens last only as long as the
 * in-memory logs, so a token in another format is not an error: the watch restarts with a gap.
 */

import type { ByteReader, ByteSink } from '../../core/binary.ts';
import { type NodeId, nodeId, replicaId } from '../../core/identity.ts';
import type { StreamTokens, TokenForm } from '../../scan/core/stream-tokens.ts';
import { nothingSent, type SentStates } from './sent-states.ts';

/** A position in one replica's change log. */
export interface LogPlace {
  readonly node: NodeId;
  /** The number that identifies the log. A store's newer logs have higher numbers. */
  readonly log: number;
  readonly position: number;
}

export interface FollowedPlace extends LogPlace {
  /**
   * The log's end position at the time of the last record read. Records sent to the client may reflect changes up to this position.
   */
  readonly readTo: number;
}

export interface ResumePoint {
  /** See `WatchResponse.synced`. */
  readonly isSynced: boolean;
  /** See `planSum`. */
  readonly plan: number;
  /** The map version. `others` is valid only under this map. */
  readonly map: number;
  /** The position on each followed replica, in list order (see followed-replicas.ts). If empty, the watch must restart. */
  readonly places: readonly FollowedPlace[];
  /** Failover positions in the logs of other replicas. The client has seen every change up to each of these positions. */
  readonly others: readonly LogPlace[];
  /**
   * Previously followed replicas that may be ahead of the current ones. Each entry is the furthest position that the client may
   * have seen in that replica's log.
   */
  readonly ahead: readonly LogPlace[];
}

/** A resume point, and what the client holds there. */
export interface ClientPoint extends ResumePoint {
  readonly sent: SentStates;
  /** False if the watch reports expiry, and none of the client's keys has an expiration time. */
  readonly mayExpire: boolean;
}

/** Watches share this array, because each empty array takes 32 bytes. */
export const noPlaces: readonly LogPlace[] = [];

/** Both positions must belong to the same node. */
export function isLater(a: LogPlace, b: LogPlace): boolean {
  return a.log > b.log || (a.log === b.log && a.position > b.position);
}

export type WatchTokens = StreamTokens<ClientPoint>;

/** A watch can't resume from this point, so it starts with a gap. */
export const lostPoint: ClientPoint = {
  isSynced: false,
  plan: 0,
  map: 0,
  places: [],
  others: [],
  ahead: [],
  sent: nothingSent,
  mayExpire: true,
};

export const watchTokenForm: TokenForm<ClientPoint> = {
  format: 4,
  bytesMax: 16 * 1024,
  write: writePoint,
  read: readPoint,
  otherwise: lostPoint,
};

function writePoint(point: ClientPoint, sink: ByteSink): void {
  const { isSynced, plan, map, places, others, ahead, mayExpire, sent } = point;
  sink.u8(isSynced ? 1 : 0);
  sink.u32(plan);
  sink.varint(map);
  sink.varint(places.length);
  for (const place of places) {
    writePlace(sink, place);
    sink.varint(place.readTo - place.position);
  }
  for (const part of [others, ahead]) {
    sink.varint(part.length);
    for (const place of part) writePlace(sink, place);
  }
  sink.u8(mayExpire ? 1 : 0);
  sink.varint(sent.othersSentAt);
  sink.varint(sent.recent.length);
  for (const { key, sentAt, replica, epoch, counter } of sent.recent) {
    sink.u32(key);
    for (const number of [sentAt, replica, epoch, counter]) sink.varint(number);
  }
}

function writePlace(sink: ByteSink, { node, log, position }: LogPlace): void {
  sink.varint(node.length);
  for (let at = 0; at < node.length; at++) sink.u8(node.charCodeAt(at));
  sink.varint(log);
  sink.varint(position);
}

function readPoint(reader: ByteReader): ClientPoint {
  const isSynced = reader.u8() === 1;
  const plan = reader.u32();
  const map = reader.varint();
  const places = several(reader, () => {
    const place = readPlace(reader);
    return { ...place, readTo: place.position + reader.varint() };
  });
  const others = several(reader, () => readPlace(reader));
  const ahead = several(reader, () => readPlace(reader));
  const mayExpire = reader.u8() === 1;
  const othersSentAt = reader.varint();
  const recent = several(reader, () => ({
    key: reader.u32(),
    sentAt: reader.varint(),
    replica: replicaId(reader.varint()),
    epoch: reader.varint(),
    counter: reader.varint(),
  }));
  return { isSynced, plan, map, places, others, ahead, mayExpire, sent: { recent, othersSentAt } };
}

function readPlace(reader: ByteReader): LogPlace {
  const node = nodeId(String.fromCharCode(...reader.view(reader.varint())));
  return { node, log: reader.varint(), position: reader.varint() };
}

function several<T>(reader: ByteReader, read: () => T): T[] {
  const items: T[] = [];
  for (let left = reader.varint(); left > 0; left--) items.push(read());
  return items;
}
