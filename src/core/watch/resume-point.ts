/**
 * Where a watch goes on: the homes that it follows, how far it has come in the log of each, and where it could go on at others. The place in its
 * tokens (see stream-tokens.ts):
 *
 *     u8          1: all that the target held has been sent, or can be read; 0: not yet
 *     u32         which partition is followed at which home: `planSum`
 *     varint      the number of the cluster map
 *     varint      homes that are followed, in the order of the list; of each a place, and varint `readTo` less its position
 *     varint      `others`; of each a place
 *     varint      `ahead`; of each a place
 *
 * A place is a varint length, the node id in ASCII, and as varints the name of the log and the position.
 *
 * A token is good for as long as the logs, which are in memory. So one in another format is no mistake: the watch begins anew, with a gap.
 */

import type { ByteReader, ByteSink } from '../binary.ts';
import { type NodeId, nodeId } from '../identity.ts';
import type { StreamTokens, TokenForm } from '../scan/stream-tokens.ts';

/** A position in the log of one home. */
export interface LogPlace {
  readonly node: NodeId;
  /** The name of the log. Later ones of the same store are greater. */
  readonly log: number;
  readonly position: number;
}

/** How far a watch has come in the log of a home that it follows. */
export interface FollowedPlace extends LogPlace {
  /** The end of the log when the last record was read: what was told may contain all changes up to there. */
  readonly readTo: number;
}

export interface ResumePoint {
  /** See `WatchResponse.synced`. */
  readonly isSynced: boolean;
  /** See `planSum`. */
  readonly plan: number;
  /** The number of the cluster map: `others` holds under no other one. */
  readonly map: number;
  /** In the order of the list: see followed-replicas.ts. Empty: nothing is known, and the watch has to begin anew. */
  readonly places: readonly FollowedPlace[];
  /** Other homes of the same partitions: all that they held up to there is known. */
  readonly others: readonly LogPlace[];
  /** Homes that were left, and what may have been told of them: the others may not hold all of it yet. */
  readonly ahead: readonly LogPlace[];
}

/** Whether `a` is later than `b`, of the same node. */
export function isLater(a: LogPlace, b: LogPlace): boolean {
  return a.log > b.log || (a.log === b.log && a.position > b.position);
}

export type WatchTokens = StreamTokens<ResumePoint>;

export const watchTokenForm: TokenForm<ResumePoint> = {
  format: 3,
  bytesMax: 16 * 1024,
  write: writePoint,
  read: readPoint,
  otherwise: { isSynced: false, plan: 0, map: 0, places: [], others: [], ahead: [] },
};

function writePoint(point: ResumePoint, sink: ByteSink): void {
  const { isSynced, plan, map, places, others, ahead } = point;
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
}

function writePlace(sink: ByteSink, { node, log, position }: LogPlace): void {
  sink.varint(node.length);
  for (let at = 0; at < node.length; at++) sink.u8(node.charCodeAt(at));
  sink.varint(log);
  sink.varint(position);
}

function readPoint(reader: ByteReader): ResumePoint {
  const isSynced = reader.u8() === 1;
  const plan = reader.u32();
  const map = reader.varint();
  const places = several(reader, () => {
    const place = readPlace(reader);
    return { ...place, readTo: place.position + reader.varint() };
  });
  const others = several(reader, () => readPlace(reader));
  const ahead = several(reader, () => readPlace(reader));
  return { isSynced, plan, map, places, others, ahead };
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
