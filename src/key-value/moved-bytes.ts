import type { Change, GetResponse } from '../gen/kindred/v1/kv.ts';
import type { Key, MergedValue, Value } from '../gen/kindred/v1/types.ts';
import { weightOfValue } from './merged-value.ts';

interface AnyRequest {
  readonly key?: Key | undefined;
  readonly value?: Value | undefined;
  readonly changes?: readonly Change[];
}

interface AnyResponse {
  readonly versions?: GetResponse['versions'];
  /** The current value, returned by a write whose condition failed. */
  readonly current?: GetResponse | undefined;
  readonly previous?: GetResponse | undefined;
  /** The value that an update returned. */
  readonly value?: MergedValue | undefined;
}

/** The estimated fixed size of a change in bytes, excluding field names, set members and values. */
const changeBytes = 8;

/** Estimates the size of the key, values and changes in a request and its response, for quota accounting. */
export function movedBytes(request: AnyRequest, responded: object): number {
  const response: AnyResponse = responded;
  const { key } = request;
  let bytes = (key?.key.length ?? 0) + (key?.groupKey?.length ?? 0) + bytesOf(request.value);
  for (const change of request.changes ?? []) bytes += bytesOfChange(change);
  for (const { body } of versionsIn(response)) {
    if (body?.$case === 'value') bytes += bytesOf(body.value);
    else if (body?.$case === 'merged') bytes += weightOfValue(body.value);
  }
  return response.value === undefined ? bytes : bytes + weightOfValue(response.value);
}

/** Returns the versions in the response to a get, or in the state that a write returns. */
export function versionsIn(responded: object): GetResponse['versions'] {
  const { versions, current, previous }: AnyResponse = responded;
  return versions ?? (current ?? previous)?.versions ?? [];
}

function bytesOf(value: Value | undefined): number {
  if (value === undefined) return 0;
  const { data, contentType, metadata } = value;
  let bytes = data.length + contentType.length;
  for (const name in metadata) bytes += name.length + (metadata[name] as string).length;
  return bytes;
}

function bytesOfChange({ path, change }: Change): number {
  let bytes = changeBytes;
  for (const name of path) bytes += name.length;
  if (change?.$case === 'assign') return bytes + bytesOf(change.value);
  if (change?.$case !== 'set' && change?.$case !== 'onceSet') return bytes;
  for (const members of [change.value.add, change.value.remove])
    for (const member of members) bytes += member.length;
  return bytes;
}
