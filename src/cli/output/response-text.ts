/** How versions, dots, clocks and reports look: to people, and as the stable JSON of `--json`. */

import { dotText } from '../../core/causality/clocks.ts';
import { replicaId } from '../../core/identity.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import {
  consistencyLevelToJSON,
  type Dot,
  type Key,
  type ReadReport,
  type Version,
  type WriteReport,
} from '../../gen/kindred/v1/types.ts';
import { previewBytes, previewValue, toBase64Url, toJsonBytes } from './bytes-text.ts';
import { mergedJson, mergedLines } from './merged-text.ts';

const noBytes = new Uint8Array(0);

/** Hex digits of a replica id, shortened as far as all ids at hand stay apart. */
export class ReplicaNames {
  private readonly length: number;

  constructor(dots: Iterable<Dot>) {
    const ids = new Set([...dots].map((dot) => hexOf(dot.replica)));
    let length = 6;
    while (length < 14 && new Set([...ids].map((id) => id.slice(-length))).size < ids.size) length++;
    this.length = length;
  }

  /** `f3a91c:1:4`: replica (its last digits), epoch, counter. */
  dot(dot: Dot | undefined): string {
    return dot === undefined ? '-' : `${hexOf(dot.replica).slice(-this.length)}:${dot.epoch}:${dot.counter}`;
  }

  /** `{f3a91c:1:4, 02b7de:2:1}`. */
  clock(version: Version): string {
    return `{${(version.clock?.entries ?? []).map((entry) => this.dot(entry)).join(', ')}}`;
  }
}

/** All dots in these versions, for {@link ReplicaNames}. */
export function dotsOf(versions: readonly Version[]): Dot[] {
  return versions.flatMap((version) => [
    ...(version.dot === undefined ? [] : [version.dot]),
    ...(version.clock?.entries ?? []),
  ]);
}

function hexOf(replica: number): string {
  return replica.toString(16).padStart(14, '0');
}

/** `2026-01-31T12:00:00.123456Z`: microseconds, as far as the store keeps them. */
export function timestampText(timestamp: Timestamp): string {
  const seconds = new Date(timestamp.seconds * 1000).toISOString().slice(0, 19);
  return `${seconds}.${String(Math.floor(timestamp.nanos / 1000)).padStart(6, '0')}Z`;
}

/** The data of a version; nothing for a deletion. */
export function dataOf(version: Version): Uint8Array | undefined {
  return version.body?.$case === 'value' ? version.body.value.data : undefined;
}

/** `"red"`, or `(deleted)`. */
export function bodyPreview(version: Version, length?: number): string {
  if (version.body?.$case === 'merged') return mergedLines(version.body.value, length).join('; ');
  const data = dataOf(version);
  return data === undefined ? '(deleted)' : previewValue(data, length);
}

/** A dot in JSON answers. */
export function dotJson(dot: Dot | undefined): object | null {
  if (dot === undefined) return null;
  const { replica, epoch, counter } = dot;
  return { replica, epoch, counter, text: dotText({ replica: replicaId(replica), epoch, counter }) };
}

/** A version in JSON answers. */
export function versionJson(version: Version): object {
  const value = version.body?.$case === 'value' ? version.body.value : undefined;
  return {
    value: value === undefined ? null : toJsonBytes(value.data),
    deleted: version.body?.$case === 'deleted',
    ...(version.body?.$case === 'merged' && { merged: mergedJson(version.body.value) }),
    contentType: value?.contentType ?? '',
    metadata: value?.metadata ?? {},
    dot: dotJson(version.dot),
    clock: (version.clock?.entries ?? []).map(dotJson),
    writtenAt: version.writtenAt === undefined ? null : timestampText(version.writtenAt),
    expiresAt: version.expireTime === undefined ? null : timestampText(version.expireTime),
  };
}

/** A key in JSON answers. */
export function keyJson({ bucket, key, group, groupKey }: Key): object {
  if (group === undefined || groupKey === undefined) return { bucket, ...toJsonBytes(key) };
  return { bucket, group: toJsonBytes(group), ...toJsonBytes(groupKey) };
}

/** A key for people, behind its group if it has one. */
export function keyText({ key, group = noBytes, groupKey = noBytes }: Key): string {
  return group.length === 0 ? previewBytes(key) : `${previewBytes(group)} ${previewBytes(groupKey)}`;
}

/** `found`, `conflict` or `absent`. */
export function stateText(state: GetResponse_State): 'found' | 'conflict' | 'absent' | 'unknown' {
  switch (state) {
    case GetResponse_State.STATE_FOUND:
      return 'found';
    case GetResponse_State.STATE_CONFLICT:
      return 'conflict';
    case GetResponse_State.STATE_ABSENT:
      return 'absent';
    default:
      return 'unknown';
  }
}

/** The answer of `get --json`. */
export function getJson(key: Key, response: GetResponse): object {
  return {
    key: keyJson(key),
    state: stateText(response.state),
    versions: response.versions.map(versionJson),
    context: toBase64Url(response.context),
    ...(response.revision !== undefined && { revision: response.revision }),
    report: response.report === undefined ? null : readReportJson(response.report),
  };
}

function readReportJson(report: ReadReport): object {
  return {
    level: levelText(report.achieved),
    replicasAsked: report.replicasAsked,
    replicasAnswered: report.replicasAnswered,
    replicasAgreed: report.replicasAgreed,
    repairStarted: report.repairStarted,
    coordinator: report.coordinator,
    layoutVersion: report.topologyEpoch,
  };
}

/** The report of a write in JSON answers. */
export function writeReportJson(report: WriteReport | undefined): object | null {
  if (report === undefined) return null;
  return {
    level: levelText(report.achieved),
    acked: report.acked,
    hinted: report.hinted,
    synced: report.synced,
    replayed: report.replayed,
    coordinator: report.coordinator,
    layoutVersion: report.topologyEpoch,
  };
}

/** `at QUORUM: 2 of 3 replicas answered, 2 agreed, coordinated by n1`. */
export function readReportText(report: ReadReport): string {
  const level = levelText(report.achieved);
  const repair = report.repairStarted ? ', the others are repaired' : '';
  return `${level === '' ? '' : `at ${level}: `}${report.replicasAnswered} of ${report.replicasAsked} replicas asked answered, ${report.replicasAgreed} agreed${repair}; coordinated by ${report.coordinator}`;
}

/** `at QUORUM: 2 replicas acknowledged, 2 of them on disk, coordinated by n1`. */
export function writeReportText(report: WriteReport): string {
  const level = levelText(report.achieved);
  const parts = [`${report.acked} replicas acknowledged, ${report.synced} of them on disk`];
  if (report.hinted > 0) parts.push(`${report.hinted} hints stored`);
  if (report.replayed) parts.push('this request id was applied before: nothing new was written');
  return `${level === '' ? '' : `at ${level}: `}${parts.join(', ')}; coordinated by ${report.coordinator}`;
}

function levelText(level: ReadReport['achieved']): string {
  return level === 0 ? '' : consistencyLevelToJSON(level).replace(/^CONSISTENCY_LEVEL_/, '');
}
