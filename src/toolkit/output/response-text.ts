/** Formats versions, dots, clocks and reports as text, and as the stable JSON of `--json`. */

import { dotText } from '../../core/causality/clocks.ts';
import { replicaId } from '../../core/identity.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import {
  consistencyLevelToJSON,
  type Dot,
  type Key,
  type ReadReport,
  type Version,
  type WriteReport,
} from '../../gen/kindred/v1/types.ts';
import { timestampText } from '../../grpc-server/protobuf-time.ts';
import { previewBytes, previewValue, toBase64Url, toJsonBytes } from './bytes-text.ts';
import { mergedJson, mergedLines } from './merged-text.ts';

export { timestampText };

const noBytes = new Uint8Array(0);

/** Abbreviates replica IDs to the shortest hex suffix that keeps them distinct. */
export class ReplicaNames {
  private readonly length: number;

  constructor(dots: Iterable<Dot>) {
    const ids = new Set([...dots].map((dot) => hexOf(dot.replica)));
    let length = 6;
    while (length < 14 && new Set([...ids].map((id) => id.slice(-length))).size < ids.size) length++;
    this.length = length;
  }

  /** Formats a dot as replica, epoch and counter: `f3a91c:1:4`. */
  dot(dot: Dot | undefined): string {
    return dot === undefined ? '-' : `${hexOf(dot.replica).slice(-this.length)}:${dot.epoch}:${dot.counter}`;
  }

  clock(version: Version): string {
    return `{${(version.clock?.entries ?? []).map((entry) => this.dot(entry)).join(', ')}}`;
  }
}

export function dotsOf(versions: readonly Version[]): Dot[] {
  return versions.flatMap((version) => [
    ...(version.dot === undefined ? [] : [version.dot]),
    ...(version.clock?.entries ?? []),
  ]);
}

function hexOf(replica: number): string {
  return replica.toString(16).padStart(14, '0');
}

/** Returns undefined for a deletion or a CRDT. */
export function dataOf(version: Version): Uint8Array | undefined {
  return version.body?.$case === 'value' ? version.body.value.data : undefined;
}

export function bodyPreview(version: Version, length?: number): string {
  if (version.body?.$case === 'merged') return mergedLines(version.body.value, length).join('; ');
  const data = dataOf(version);
  return data === undefined ? '(deleted)' : previewValue(data, length);
}

export function dotJson(dot: Dot | undefined): object | null {
  if (dot === undefined) return null;
  const { replica, epoch, counter } = dot;
  return { replica, epoch, counter, text: dotText({ replica: replicaId(replica), epoch, counter }) };
}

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

export function keyJson({ bucket, key, group, groupKey }: Key): object {
  if (group === undefined || groupKey === undefined) return { bucket, ...toJsonBytes(key) };
  return { bucket, group: toJsonBytes(group), ...toJsonBytes(groupKey) };
}

/** Formats a key, preceded by its group if it has one. */
export function keyText({ key, group = noBytes, groupKey = noBytes }: Key): string {
  return group.length === 0 ? previewBytes(key) : `${previewBytes(group)} ${previewBytes(groupKey)}`;
}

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

export function stateJson({ state, versions, context, revision }: GetResponse): object {
  return {
    state: stateText(state),
    versions: versions.map(versionJson),
    context: toBase64Url(context),
    ...(revision !== undefined && { revision }),
  };
}

export function getJson(key: Key, response: GetResponse): object {
  return {
    key: keyJson(key),
    ...stateJson(response),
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
    region: report.region,
  };
}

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
    region: report.region,
  };
}

export function readReportText(report: ReadReport): string {
  const repair = report.repairStarted ? ', read repair started' : '';
  return `${achievedText(report)}${report.replicasAnswered} of ${report.replicasAsked} queried replicas responded, ${report.replicasAgreed} agreed${repair}; coordinated by ${report.coordinator}`;
}

export function writeReportText(report: WriteReport): string {
  const parts = [
    `${report.acked} ${report.acked === 1 ? 'replica' : 'replicas'} acknowledged, ${report.synced} synced to disk`,
  ];
  if (report.hinted > 0) parts.push(`${report.hinted} ${report.hinted === 1 ? 'hint' : 'hints'} stored`);
  if (report.replayed) parts.push('this request ID was already applied, so nothing new was written');
  return `${achievedText(report)}${parts.join(', ')}; coordinated by ${report.coordinator}`;
}

/** Returns a prefix such as `at LOCAL_QUORUM in eu: `, or nothing if the request specified a number of replicas. */
function achievedText({ achieved, region }: Pick<ReadReport, 'achieved' | 'region'>): string {
  const level = levelText(achieved);
  if (level === '') return '';
  return region !== undefined && /^local/i.test(level) ? `at ${level} in ${region}: ` : `at ${level}: `;
}

function levelText(level: ReadReport['achieved']): string {
  return level === 0 ? '' : consistencyLevelToJSON(level).replace(/^CONSISTENCY_LEVEL_/, '');
}
