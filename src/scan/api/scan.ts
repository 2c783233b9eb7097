import type { Strength } from '../../core/consistency-level.ts';
import { invalid, OperationError, tooLarge } from '../../core/failure.ts';
import { allKeys, groupsOf, type RecordRange, recordRangeOf } from '../../core/layout/key-range.ts';
import { keyLengthOf, type RecordName, splitRecordKey } from '../../core/layout/record-key.ts';
import { keyTarget, type Permission, rangeTarget } from '../../core/permission.ts';
import {
  ScanRequest_Content as Content,
  GetResponse,
  GetResponse_State,
  ScanRequest,
  type ScanResponse,
  type ScanRow,
} from '../../gen/kindred/v1/kv.ts';
import { ConflictMode, ReadOptions } from '../../gen/kindred/v1/types.ts';
import type { CallerRights } from '../../grpc-server/core/caller-rights.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import { conflictModeOf } from '../../key-value/get.ts';
import { checkReadOptions } from '../../key-value/linearizable/linearizable-options.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { choiceOf, strengthOf } from '../../key-value/request-options.ts';
import { agreedMicros } from '../../key-value/request-time.ts';
import { delimiterBytesMax, type FolderRule, isEmptyRange, overlapOf } from '../core/folders.ts';
import type { FoundKey } from '../partition-scan.ts';
import { type NamedRange, namedRange } from './named-range.ts';
import { readableRanges } from './readable-ranges.ts';
import { ScanResponses } from './scan-responses.ts';
import {
  type FoundRow,
  type MaybePromise,
  type ScanningNode,
  type ScanStreamOptions,
  serveScan,
} from './scan-stream.ts';

/** A caller that may read the keys under a prefix may also list them. With a delimiter, the scan checks the permissions itself. */
export const scanPermission: Permission<ScanRequest> = {
  verb: 'read',
  on: ({ range }) => rangeTarget(range),
  or: ({ range, delimiter }) =>
    delimiter?.length
      ? { verb: 'read', target: { kind: 'anything', bucket: range?.bucket || 'default' } }
      : undefined,
};

const contents = {
  keys: Content.CONTENT_KEYS,
  versions: Content.CONTENT_VERSIONS,
  count: Content.CONTENT_COUNT,
  groups: Content.CONTENT_GROUPS,
};

const noBytes = new Uint8Array(0);

export async function scan(
  request: ScanRequest,
  call: StreamingCall<ScanResponse>,
  node: ScanningNode,
): Promise<void> {
  await serveScan('Scan', request.range?.bucket || 'default', call, node, () =>
    scanOf(request, node, call.rights),
  );
}

const linearizable: Strength = { kind: 'level', level: 'linearizable' };

function scanOf(
  request: ScanRequest,
  node: OperationDependencies,
  rights: CallerRights | undefined,
): ScanStreamOptions<GetResponse, ScanRow, ScanResponse> {
  const { options, resumeToken, limit, conflictsOnly = false } = request;
  const content = choiceOf(contents, request.content, 'content', 'content mode') ?? 'keys';
  const keys = namedRange(request.range, node.buckets, node.limits);
  const { bucket } = keys;
  const range = content === 'groups' ? groupsOnly(request, keys) : keys.range;
  const named = { bucket, range: request.reverse ? { ...range, reverse: true } : range };
  const delimiter = request.delimiter?.length ? request.delimiter : undefined;
  const folders = foldersOf(request, content, bucket.name);
  checkOptions(options);
  agreedMicros(node);
  const isLinearizable = bucket.conflictPolicy === 'linearizable';
  if (isLinearizable) checkReadOptions(options, noBytes, node.tokens);
  const target = ScanRequest.create({
    range: { ...request.range, bucket: bucket.name },
    content: request.content || Content.CONTENT_KEYS,
    reverse: request.reverse,
    // An explicit `false` must not change the encoding, because it describes the same scan.
    conflictsOnly: conflictsOnly || undefined,
    delimiter,
  });
  const omitData = content !== 'versions' || options?.omitData === true;
  const readOptions = ReadOptions.create({ ...options, omitData });
  if (conflictsOnly) readOptions.onConflict = ConflictMode.CONFLICT_MODE_RETURN_ALL;
  const reported = new Set<string>();
  const responses = new ScanResponses(bucket, readOptions, node);
  const rowOf = (found: FoundKey<GetResponse>): ScannedRow => {
    // The caller's permissions can shrink during the call, which `scanPermission` doesn't notice with a delimiter.
    const rejection =
      delimiter && rights?.rejection('read', keyTarget(splitRecordKey(found.recordKey)), reported);
    if (rejection !== undefined) throw new OperationError(rejection);
    return rowFor(found, content, responses);
  };
  return {
    named,
    strength: isLinearizable ? linearizable : strengthOf(options?.strength, bucket, 'read'),
    resumeToken,
    target: ScanRequest.encode(target).finish(),
    limit: limit === 0 ? undefined : limit,
    isFiltered: conflictsOnly,
    records: content === 'versions' || (conflictsOnly && !isLinearizable),
    withDeleted: false,
    groups: content === 'groups',
    folders,
    within: delimiter && rights && readableParts(request, named, rights),
    read: (recordKey) => responses.read(recordKey),
    rowOf: conflictsOnly ? (found) => rowIf(responses.isConflict(found), found, rowOf) : rowOf,
    setRowToken: request.rowTokens === true ? setRowToken : undefined,
    messageOf: (message) => message,
  };
}

function setRowToken(row: ScanRow, token: Uint8Array): void {
  row.resumeToken = token;
}

type ScannedRow = MaybePromise<FoundRow<ScanRow> | undefined>;

function rowIf(
  isWanted: MaybePromise<boolean>,
  found: FoundKey<GetResponse>,
  rowOf: (found: FoundKey<GetResponse>) => ScannedRow,
): ScannedRow {
  if (typeof isWanted !== 'boolean') return isWanted.then((wanted) => rowIf(wanted, found, rowOf));
  return isWanted === true ? rowOf(found) : undefined;
}

function rowFor(
  found: FoundKey<GetResponse>,
  content: keyof typeof contents,
  responses: ScanResponses,
): ScannedRow {
  const folder = found.kind === 'held' ? found.folder : undefined;
  const recordKey = folder ?? found.recordKey;
  const bytes = keyLengthOf(recordKey);
  if (content === 'count') return { row: undefined, bytes };
  const key = splitRecordKey(recordKey);
  if (content === 'groups')
    return { row: { key: { ...key, groupKey: noBytes }, result: undefined }, bytes: key.group?.length ?? 0 };
  if (folder !== undefined) return { row: { key, result: undefined, folder: true }, bytes };
  if (content === 'versions') {
    const result = responses.of(found);
    // Await only results that are promises, because a promise per row would be too expensive.
    return result instanceof Promise
      ? result.then((read) => rowWithVersions(key, bytes, found, read))
      : rowWithVersions(key, bytes, found, result);
  }
  return { row: { key, result: undefined }, bytes };
}

function groupsOnly({ range, conflictsOnly }: ScanRequest, { bucket }: NamedRange): RecordRange {
  const { group, prefix, start, end } = range ?? {};
  if (conflictsOnly === true)
    throw invalid('conflicts_only', 'must be false when listing groups, because only keys have siblings');
  if (group !== undefined || [prefix, start, end].some((bound) => bound !== undefined && bound.length > 0))
    throw invalid('range', 'must specify only a bucket when listing groups');
  return groupsOf(bucket.name);
}

function foldersOf(
  { range, delimiter = noBytes, conflictsOnly }: ScanRequest,
  content: keyof typeof contents,
  bucket: string,
): FolderRule | undefined {
  const { length } = delimiter;
  if (length === 0 && content !== 'groups') return undefined;
  if (length > delimiterBytesMax) throw tooLarge('delimiter', length, delimiterBytesMax);
  if (length > 0 && content === 'groups')
    throw invalid(
      'delimiter',
      'must be empty when listing groups; to list groups and folders together, use CONTENT_KEYS',
    );
  if (conflictsOnly === true)
    throw invalid('delimiter', 'cannot be combined with conflicts_only, because only keys have siblings');
  const { from } = recordRangeOf(bucket, {
    ...allKeys,
    group: range?.group,
    prefix: range?.prefix ?? noBytes,
  });
  return { offset: from.length, delimiter };
}

/** Returns `undefined` if the caller may read the whole range. Throws OperationError if it may read none of it. */
function readableParts(
  request: ScanRequest,
  { bucket, range }: NamedRange,
  rights: CallerRights,
): readonly RecordRange[] | undefined {
  const target = rangeTarget(request.range);
  if (rights.allows('read', target)) return undefined;
  const parts = readableRanges(rights.grants(), bucket.name).filter(
    (part) => !isEmptyRange(overlapOf(range, part)),
  );
  const rejection = parts.length === 0 ? rights.rejection('read', target) : undefined;
  if (rejection !== undefined) throw new OperationError(rejection);
  return parts;
}

function rowWithVersions(
  key: RecordName,
  keyBytes: number,
  found: FoundKey<GetResponse>,
  result: GetResponse,
): FoundRow<ScanRow> | undefined {
  // The key was deleted after the scan found it.
  if (result.state === GetResponse_State.STATE_ABSENT) return undefined;
  const record = found.kind === 'held' ? found.record : encodeMessage(GetResponse, result);
  return { row: { key, result }, bytes: keyBytes + (record?.length ?? 0) };
}

function checkOptions(options: ReadOptions | undefined): void {
  if (options === undefined) return;
  if (options.minContext.length > 0)
    throw invalid(
      'options.min_context',
      'cannot be used in a scan because a context belongs to a single key; use Get instead',
    );
  if (options.fallback.length > 0)
    throw invalid('options.fallback', 'must be empty because a scan reads all keys at one consistency level');
  if (options.onConflict === ConflictMode.CONFLICT_MODE_FAIL)
    throw invalid(
      'options.on_conflict',
      'cannot be FAIL in a scan because one conflict would end it; use RETURN_ALL or PICK_LATEST',
    );
  conflictModeOf(options.onConflict);
}
