import type { Strength } from '../../core/consistency-level.ts';
import { invalid } from '../../core/failure.ts';
import { groupsOf, isWithinKeyGroup } from '../../core/layout/key-range.ts';
import { type RecordName, splitRecordKey } from '../../core/layout/record-key.ts';
import { type Permission, rangeTarget } from '../../core/permission.ts';
import {
  ScanRequest_Content as Content,
  GetResponse,
  GetResponse_State,
  ScanRequest,
  type ScanResponse,
  type ScanRow,
} from '../../gen/kindred/v1/kv.ts';
import { ConflictMode, ReadOptions } from '../../gen/kindred/v1/types.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import type { StreamingCall } from '../../grpc-server/service.ts';
import { conflictModeOf } from '../../key-value/get.ts';
import { checkReadOptions } from '../../key-value/linearizable/linearizable-options.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { choiceOf, strengthOf } from '../../key-value/request-options.ts';
import { agreedMicros } from '../../key-value/request-time.ts';
import type { FoundKey } from '../partition-scan.ts';
import { type NamedRange, namedRange } from './named-range.ts';
import { ScanResponses } from './scan-responses.ts';
import {
  type FoundRow,
  type MaybePromise,
  type ScanningNode,
  type ScanStreamOptions,
  serveScan,
} from './scan-stream.ts';

/** A caller that may read the keys under a prefix may also list them. */
export const scanPermission: Permission<ScanRequest> = {
  verb: 'read',
  on: ({ range }) => rangeTarget(range),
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
  await serveScan('Scan', request.range?.bucket || 'default', call, node, () => scanOf(request, node));
}

const linearizable: Strength = { kind: 'level', level: 'linearizable' };

function scanOf(
  request: ScanRequest,
  node: OperationDependencies,
): ScanStreamOptions<GetResponse, ScanRow, ScanResponse> {
  const { options, resumeToken, limit, conflictsOnly = false } = request;
  const content = choiceOf(contents, request.content, 'content', 'content mode') ?? 'keys';
  const keys = namedRange(request.range, node.buckets, node.limits);
  const named = content === 'groups' ? groupsOnly(request, keys) : directed(keys, request.reverse);
  const { bucket } = named;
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
  });
  const omitData = content !== 'versions' || options?.omitData === true;
  const readOptions = ReadOptions.create({ ...options, omitData });
  if (conflictsOnly) readOptions.onConflict = ConflictMode.CONFLICT_MODE_RETURN_ALL;
  const responses = new ScanResponses(bucket, readOptions, node);
  const rowOf = (found: FoundKey<GetResponse>): ScannedRow => rowFor(found, content, responses);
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
  const key = splitRecordKey(found.recordKey);
  if (content === 'groups')
    return { row: { key: { ...key, groupKey: noBytes }, result: undefined }, bytes: key.group?.length ?? 0 };
  const bytes = key.key.length + (key.groupKey?.length ?? 0);
  if (content === 'versions') {
    const result = responses.of(found);
    // Await only results that are promises, because a promise per row would be too expensive.
    return result instanceof Promise
      ? result.then((read) => rowWithVersions(key, bytes, found, read))
      : rowWithVersions(key, bytes, found, result);
  }
  return { row: content === 'count' ? undefined : { key, result: undefined }, bytes };
}

function groupsOnly({ range, reverse, conflictsOnly }: ScanRequest, { bucket }: NamedRange): NamedRange {
  const { group, prefix, start, end } = range ?? {};
  if (conflictsOnly === true)
    throw invalid('conflicts_only', 'must be false when listing groups, because only keys have siblings');
  if (reverse)
    throw invalid(
      'reverse',
      'must be false when listing groups, because groups are not returned in sorted order',
    );
  if (group !== undefined || [prefix, start, end].some((bound) => bound !== undefined && bound.length > 0))
    throw invalid('range', 'must specify only a bucket when listing groups');
  return { bucket, range: groupsOf(bucket.name) };
}

function directed(named: NamedRange, reverse: boolean): NamedRange {
  if (!reverse) return named;
  if (!isWithinKeyGroup(named.range))
    throw invalid(
      'reverse',
      'requires range.group, because only the keys within a group are returned in sorted order',
    );
  return { ...named, range: { ...named.range, reverse } };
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
