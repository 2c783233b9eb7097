/** Describes a version in a few words. */

import type { Timestamp } from '@bufbuild/protobuf/wkt';
import { timestampDate } from '@bufbuild/protobuf/wkt';
import { looksBinary } from '../../../src/core/merge/text-merge.ts';
import type { Version } from '../gen/kindred/v1/types_pb.ts';
import { utf8Of } from './bytes.ts';
import { sizeText } from './format.ts';

const timeStyles: Intl.DateTimeFormatOptions = { dateStyle: 'medium', timeStyle: 'medium' };

export function timeText(timestamp: Timestamp | undefined): string {
  return timestamp === undefined
    ? 'an unknown time'
    : timestampDate(timestamp).toLocaleString('en-US', timeStyles);
}

export function microsOf(timestamp: Timestamp | undefined): number {
  return Number(timestamp?.seconds ?? 0) * 1e6 + Math.floor((timestamp?.nanos ?? 0) / 1000);
}

/** Returns undefined unless the version is a value that consists of text. */
export function textOf({ body }: Pick<Version, 'body'>): string | undefined {
  const text = body.case === 'value' ? utf8Of(body.value.data) : undefined;
  return text === undefined || looksBinary(text) ? undefined : text;
}

export function previewOf(version: Pick<Version, 'body' | 'expireTime'>, hasData = true): string {
  const { body, expireTime } = version;
  if (body.case === 'merged') return 'CRDT';
  if (body.case !== 'value') return expireTime === undefined ? 'Deletion' : 'Expired value';
  if (!hasData) return 'Hidden value';
  if (body.value.data.length === 0) return 'Empty value';
  const text = textOf(version);
  if (text === undefined) return `${sizeText(body.value.data.length)} of binary data`;
  return text.slice(0, 80).replace(/[\s\p{Cf}]+/gu, ' ') + (text.length > 80 ? '…' : '');
}
