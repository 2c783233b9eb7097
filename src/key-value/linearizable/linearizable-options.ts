/** Converts request options for linearizable/core. These functions throw OperationError. */

import { equalBytes } from '../../core/bytes.ts';
import type { ContextTokens } from '../../core/causality/record-codec.ts';
import { invalid, OperationError, tooLarge } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { RequestFingerprint } from '../../core/linearizable/applied-requests.ts';
import { decodeContent } from '../../core/linearizable/key-content.ts';
import { type LinearizableRecord, revisionOfContext } from '../../core/linearizable/linearizable-record.ts';
import { mayBeRetry } from '../../core/possible-retry.ts';
import type { RequestSum } from '../../core/request-sum.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { Condition as WireCondition } from '../../gen/kindred/v1/kv.ts';
import {
  BlindWrite,
  ConsistencyLevel,
  Durability,
  Handoff,
  type ReadOptions,
  Value,
  type WriteOptions,
} from '../../gen/kindred/v1/types.ts';
import type { Condition } from '../../linearizable/core/key-request.ts';
import type { NamedKey } from '../named-key.ts';
import { expiryOf, requestIdOf, type WireExpiry } from '../request-options.ts';

/** Rejects a condition in a non-linearizable bucket, where it could be checked on only one replica and would be unreliable. */
export function requireNoCondition({ condition }: { readonly condition?: WireCondition | undefined }): void {
  if (condition === undefined) return;
  throw new OperationError({
    kind: 'invalid',
    reason: 'invalid-request',
    field: 'condition',
    problem:
      'requires a bucket with conflict_policy linearizable; create such a bucket, or use a context instead',
    remedy: 'use-linearizable-bucket',
  });
}

export function checkReadOptions(
  options: ReadOptions | undefined,
  recordKey: Uint8Array,
  tokens: ContextTokens,
): void {
  if (options === undefined) return;
  checkStrength(options.strength);
  if (options.fallback.length > 0)
    throw invalid('options.fallback', 'must be empty because a linearizable bucket has no weaker level');
  // The context is validated but not used, because a linearizable read already sees every acknowledged write.
  tokens.decode(options.minContext, recordKey, 'options.min_context');
}

export function checkWriteOptions(options: WriteOptions | undefined): void {
  if (options === undefined) return;
  const { strength, durability, handoff } = options;
  checkStrength(strength);
  if (durability !== Durability.DURABILITY_UNSPECIFIED && durability !== Durability.DURABILITY_SYNC_QUORUM)
    throw invalid('options.durability', 'must be SYNC_QUORUM or unset in a linearizable bucket');
  if (handoff !== Handoff.HANDOFF_UNSPECIFIED && handoff !== Handoff.HANDOFF_STRICT)
    throw invalid('options.handoff', 'must be STRICT or unset in a linearizable bucket');
}

/**
 * The accepted levels. QUORUM is included because client libraries use it for read-modify-write in every kind of bucket, and a
 * linearizable operation always reaches a quorum.
 */
const levels: ReadonlySet<ConsistencyLevel> = new Set([
  ConsistencyLevel.CONSISTENCY_LEVEL_UNSPECIFIED,
  ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE,
]);

function checkStrength(strength: ReadOptions['strength']): void {
  if (strength === undefined || (strength.$case === 'consistency' && levels.has(strength.value))) return;
  const field = strength.$case === 'replicas' ? 'options.replicas' : 'options.consistency';
  throw invalid(field, 'a linearizable bucket always uses the LINEARIZABLE level; omit this field');
}

export interface WriteChoices {
  readonly condition: Condition | undefined;
  /** The source of the condition, which determines the error that the client gets if the condition fails. */
  readonly from: 'condition' | 'context' | 'reject' | undefined;
  readonly mark: RequestFingerprint | undefined;
  readonly isRetry: boolean;
  readonly mayBeLate: boolean;
  readonly mayBeRetry: boolean;
}

interface ConditionalWrite {
  readonly condition?: WireCondition | undefined;
  readonly causality:
    | { readonly $case: 'context'; readonly value: Uint8Array }
    | { readonly $case: 'blind'; readonly value: BlindWrite }
    | undefined;
  readonly options: WriteOptions | undefined;
}

/** Validates a write's options and determines its condition. `body` is a checksum of the content being written. */
export function writeChoices(
  { condition, causality, options }: ConditionalWrite,
  { bucket, recordKey }: NamedKey,
  {
    tokens,
    isRetry,
    body,
    otherBody,
  }: RequestSum & { readonly tokens: ContextTokens; readonly isRetry: boolean },
): WriteChoices {
  checkWriteOptions(options);
  const requestId = requestIdOf(options?.requestId, 'options.request_id');
  const mark = requestId && { id: digest64(requestId), body, otherBody };
  const choose = (test: Condition | undefined, from: WriteChoices['from']): WriteChoices => ({
    condition: test,
    from,
    mark,
    isRetry: isRetry || options?.retry === true,
    mayBeLate: options?.startByMicros === undefined,
    mayBeRetry: mayBeRetry(isRetry || options?.retry, options?.startByMicros),
  });
  const context =
    causality?.$case === 'context' ? tokens.decode(causality.value, recordKey, 'context') : undefined;
  const blind = causality?.$case === 'blind' ? causality.value : BlindWrite.BLIND_WRITE_UNSPECIFIED;
  if (blind === BlindWrite.BLIND_WRITE_ADD_SIBLING)
    throw invalid(
      'blind',
      'cannot be ADD_SIBLING because a linearizable bucket has no siblings; use OVERWRITE or REJECT',
    );
  if (condition !== undefined) {
    if (context !== undefined || blind === BlindWrite.BLIND_WRITE_REJECT)
      throw invalid(
        'condition',
        'cannot be combined with a context or with blind REJECT, which also act as conditions; use only one',
      );
    return choose(conditionOf(condition, bucket.valueBytesMax), 'condition');
  }
  if (context !== undefined) {
    const revision = revisionOfContext(context);
    return choose({ kind: 'revision', revision }, 'context');
  }
  const isRejected =
    blind === BlindWrite.BLIND_WRITE_REJECT ||
    (blind === BlindWrite.BLIND_WRITE_UNSPECIFIED && bucket.blindWrite === 'reject');
  return isRejected ? choose({ kind: 'absent' }, 'reject') : choose(undefined, undefined);
}

export function conditionOf({ test }: WireCondition, valueBytesMax: number): Condition {
  switch (test?.$case) {
    case 'absent':
    case 'present':
      if (!test.value)
        throw invalid(
          `condition.${test.$case}`,
          'must be true if set; omit the field instead of setting it to false',
        );
      return { kind: test.$case };
    case 'revision':
      return { kind: 'revision', revision: test.value };
    case 'data': {
      const { value: data } = test;
      if (data.length > valueBytesMax) throw tooLarge('condition.data', data.length, valueBytesMax);
      return { kind: 'value', passes: (value) => hasData(value, data) };
    }
    case undefined:
      throw invalid('condition', 'must not be empty; set absent, present, revision or data');
  }
}

function hasData(value: Uint8Array, data: Uint8Array): boolean {
  const content = decodeContent(value);
  return content.kind === 'plain' && equalBytes(Value.decode(content.value).data, data);
}

/**
 * Returns the expiration time of a value that replaces `state`. `nowMicros` must be the time of the write itself, because the time
 * can jump while a request is queued.
 */
export function expiresAt(
  asked: WireExpiry,
  bucket: Bucket,
  state: LinearizableRecord,
  nowMicros: number,
): number | undefined {
  const expiry = expiryOf(asked, bucket, nowMicros);
  switch (expiry.kind) {
    case 'never':
      return undefined;
    case 'at':
      return expiry.micros;
    case 'keep':
      return state.value === undefined ? expiry.micros : state.expiresAt;
  }
}

/** Returns a checksum that distinguishes a retry from a different request with the same ID. */
export function bodySum(kind: 'put' | 'delete' | 'touch', value?: Uint8Array): number {
  const start = kindSums[kind];
  return value === undefined ? start : crc32(value, start);
}

/** The initial checksum for each kind of write. Stored checksums depend on these values, so they must not change. */
const kindSums = {
  put: crc32(Buffer.from('p')),
  delete: crc32(Buffer.from('d')),
  touch: crc32(Buffer.from('t')),
} as const;
