/**
 * Validates the checks and mutations of a transaction, and turns them into a plan for each key. The coordinator does this before it
 * locks anything, and each leader repeats it for its own key. Invalid requests throw an OperationError that names the field.
 */

import { assert } from '../../core/assert.ts';
import { equalBytes } from '../../core/bytes.ts';
import type { Path } from '../../core/crdt/fields.ts';
import { invalid, OperationError, prefixed } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { decodeContent, encodeContent, type KeyContent } from '../../core/linearizable/key-content.ts';
import type { Lease, LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { nameOf } from '../../env/key-name.ts';
import {
  type Check,
  type Mutation,
  type PutRequest,
  TransactRequest,
  type UpdateRequest,
} from '../../gen/kindred/v1/kv.ts';
import { ItemStatus, type Key } from '../../gen/kindred/v1/types.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import { itemStatusOf } from '../../grpc-server/status.ts';
import { authorIn, withAuthor } from '../../key-value/caller.ts';
import {
  blindPutRejection,
  putRejection,
  putValue,
  recordingOf,
  updatedValue,
} from '../../key-value/linearizable/key-changes.ts';
import { conditionOf } from '../../key-value/linearizable/linearizable-options.ts';
import { type NamedKey, namedKey } from '../../key-value/named-key.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { expiryFromNow } from '../../key-value/request-time.ts';
import { checkValue, encodeValue } from '../../key-value/stored-value.ts';
import { changesOf, pathOf } from '../../key-value/update-changes.ts';
import { type ChangedValue, holds } from '../../linearizable/core/key-request.ts';
import type { KeyPlan } from '../key-steps.ts';
import type { Evaluation } from '../step-result.ts';
import type { TransactionKey } from '../transaction.ts';
import { countsText, valuesAt } from './new-counts.ts';

/** The checks of a key share `content`, which decodes its value only once. */
type Test = (state: LinearizableRecord, content: () => KeyContent | undefined) => boolean;
type Change = (state: LinearizableRecord, stamp: number, nowMicros: number) => ChangedValue | OperationError;

export interface PlannedTransaction {
  /** The mutated keys in the order of their mutations, and then the keys that are only checked. */
  readonly keys: readonly (TransactionKey & NamedKey)[];
  readonly lease: Lease | undefined;
}

interface Draft extends NamedKey {
  readonly checks: number[];
  readonly tests: Test[];
  readonly mutation?: Mutation;
  readonly change?: Change;
}

/** `author` is called only if the plan needs it. */
export function planTransaction(
  request: TransactRequest,
  node: OperationDependencies,
  author: () => Uint8Array,
): PlannedTransaction {
  const keyOf = keysOfOneBucket(node);
  const lease = request.lease && {
    recordKey: within('lease.', () => keyOf(request.lease?.key)).recordKey,
    revision: request.lease.revision,
  };
  if (lease?.revision === 0)
    throw invalid('lease.revision', 'is required; pass the revision of the lease key');
  const drafts = new Map<string, Draft>();
  for (const [at, mutation] of request.mutations.entries()) {
    const { op } = mutation;
    if (op === undefined)
      throw invalid(`mutations[${at}].op`, 'is required; set one of put, delete or update');
    within(`mutations[${at}].${op.$case}.`, () => {
      const key = keyOf(op.value.key);
      const name = nameOf(key.recordKey);
      if (drafts.has(name)) throw invalid('key', 'is written twice; use at most one mutation for each key');
      if (lease !== undefined && equalBytes(lease.recordKey, key.recordKey))
        throw invalid(
          'key',
          'is the lease key, and writing it would end the lease; check its revision instead of setting a lease',
        );
      drafts.set(name, {
        bucket: key.bucket,
        recordKey: key.recordKey,
        checks: [],
        tests: [],
        mutation,
        change: changeOf(op, key.bucket, lease, node),
      });
    });
  }
  for (const [at, check] of request.checks.entries()) {
    within(`checks[${at}].`, () => {
      const key = keyOf(check.key);
      const name = nameOf(key.recordKey);
      const draft: Draft = drafts.get(name) ?? {
        bucket: key.bucket,
        recordKey: key.recordKey,
        checks: [],
        tests: [],
      };
      draft.checks.push(at);
      draft.tests.push(testOf(check, key.bucket));
      drafts.set(name, draft);
    });
  }
  return {
    keys: [...drafts.values()].map((draft) => ({
      bucket: draft.bucket,
      recordKey: draft.recordKey,
      checks: draft.checks,
      isWritten: draft.change !== undefined,
      plan: planOf(draft, request, node, author),
    })),
    lease,
  };
}

/** Decodes the result of `KeyPlan.encode`. If this node has stricter limits than the coordinator, the plan rejects the mutation. */
export function decodePlan(bytes: Uint8Array, node: OperationDependencies): KeyPlan {
  try {
    const [key] = planTransaction(TransactRequest.decode(bytes), node, () => authorIn(bytes).author).keys;
    assert(key !== undefined, 'a plan has a check or a mutation');
    return key.plan;
  } catch (error) {
    if (!(error instanceof OperationError)) throw error;
    return { encode: () => bytes, evaluate: () => rejected(error, node) };
  }
}

/** Returns a function that validates keys, and requires that they are all in the same linearizable bucket. */
export function keysOfOneBucket({
  buckets,
  limits,
}: OperationDependencies): (key: Key | undefined) => NamedKey {
  let first: string | undefined;
  return (key) => {
    const named = namedKey(key, buckets, limits);
    const { name, conflictPolicy } = named.bucket;
    first ??= name;
    if (name !== first)
      throw invalid(
        'key.bucket',
        `must be "${first}", because all keys of a transaction must be in the same bucket`,
      );
    if (conflictPolicy === 'linearizable') return named;
    throw invalid(
      'key.bucket',
      `"${name}" is not linearizable; transactions require a bucket with conflict_policy linearizable`,
    );
  };
}

/** Adds the path of a list item to the field of any error that `validate` throws. */
export function within<Result>(prefix: string, validate: () => Result): Result {
  try {
    return validate();
  } catch (error) {
    throw prefixed(error, prefix);
  }
}

function planOf(
  { bucket, checks, tests, mutation, change }: Draft,
  request: TransactRequest,
  node: OperationDependencies,
  author: () => Uint8Array,
): KeyPlan {
  const op = mutation?.op;
  const purges = op?.$case === 'delete' && op.value.purge;
  const recording =
    op === undefined || op.$case === 'update' ? undefined : recordingOf(bucket, node, author, purges);
  const mustBeAbsent =
    bucket.blindWrite === 'reject' && tests.length === 0 && mutation?.op?.$case !== 'update';
  const blindPut = tests.length === 0 && mutation?.op?.$case === 'put' ? mutation.op.value : undefined;
  const [condition] = checks.flatMap((at) => {
    const { test } = request.checks[at] as Check;
    return test?.$case === 'condition' && test.value.test?.$case === 'revision'
      ? conditionOf(test.value, bucket.valueBytesMax)
      : [];
  });
  return {
    condition,
    countsIn: (value) => countsText(mutation, value),
    readsValue: checks.some((at) => {
      const { test } = request.checks[at] as Check;
      return test?.$case !== 'condition' || test.value.test?.$case === 'data';
    }),
    encode: () =>
      withAuthor(
        encodeMessage(TransactRequest, {
          checks: checks.map((at) => request.checks[at] as Check),
          mutations: mutation === undefined ? [] : [mutation],
          options: undefined,
          lease: request.lease,
        }),
        author(),
      ),
    evaluate(state, stamp, nowMicros) {
      let decoded: KeyContent | undefined;
      const content = (): KeyContent | undefined => {
        decoded ??= state.value && decodeContent(state.value);
        return decoded;
      };
      const failedCheck = tests.findIndex((passes) => !passes(state, content));
      if (failedCheck >= 0) return { failedCheck };
      if (change === undefined) return {};
      if (mustBeAbsent && state.value !== undefined)
        return rejected(
          invalid('key', 'already exists, and its bucket rejects blind writes; add a check for this key'),
          node,
        );
      const changed =
        (blindPut && blindPutRejection(state, blindPut, bucket)) ?? change(state, stamp, nowMicros);
      return changed instanceof OperationError
        ? rejected(changed, node)
        : { changed: { ...changed, recording } };
    },
  };
}

function rejected({ failure }: OperationError, { mapVersion }: OperationDependencies): Evaluation {
  const attempt = { kind: 'write', hasRequestId: true, isRetry: false, encodeContext: undefined } as const;
  return {
    needsRoom: failure.kind === 'disk-full' || failure.kind === 'bucket-full',
    rejection: encodeMessage(ItemStatus, itemStatusOf(failure, { ...attempt, mapVersion: mapVersion() })),
  };
}

function testOf({ test }: Check, { valueBytesMax }: Bucket): Test {
  if (test === undefined) throw invalid('test', 'is required; set condition, at_least or at_most');
  if (test.$case === 'condition') {
    const condition = conditionOf(test.value, valueBytesMax);
    return (state) => holds(condition, state);
  }
  const isLower = test.$case === 'atLeast';
  const path = pathOf(test.value.path, isLower ? 'at_least.path' : 'at_most.path');
  const bound = BigInt(test.value.value);
  return (_state, content) => {
    const count = countOf(content(), path);
    // If another kind of value counted as zero, it would pass an upper bound however large it is.
    return isLower ? (count ?? 0n) >= bound : count !== undefined && count <= bound;
  };
}

/** Returns zero if there is nothing at the path, and `undefined` if there is only another kind of value. */
function countOf(content: KeyContent | undefined, path: Path): bigint | undefined {
  if (content === undefined) return 0n;
  if (content.kind !== 'merged') return undefined;
  const values = valuesAt(content, path);
  return values.length === 0 ? 0n : values.find((each) => each.type === 'count')?.value;
}

function changeOf(
  op: NonNullable<Mutation['op']>,
  bucket: Bucket,
  lease: Lease | undefined,
  node: OperationDependencies,
): Change {
  forbid('options', op.value.options !== undefined, 'set the options on the transaction');
  if (op.$case === 'update') return updateOf(op.value, bucket, node);
  const { causality, condition, returnCurrent } = op.value;
  forbid('condition', condition !== undefined, 'add a check');
  forbid('context', causality?.$case === 'context' && causality.value.length > 0, 'check the revision');
  forbid('blind', causality?.$case === 'blind' && causality.value !== 0, 'add a check');
  forbid('return_current', returnCurrent === true, 'call TransactGet');
  forbid('return_previous', op.value.returnPrevious === true, 'call TransactGet');
  forbid('keeps_later', op.value.keepsLater === true, 'check the revision');
  if (op.$case === 'put') return putOf(op.value, bucket, lease, node);
  return () => ({ value: undefined, expiresAt: undefined });
}

function putOf(
  { value, expiry, inheritsExpiry }: PutRequest,
  bucket: Bucket,
  lease: Lease | undefined,
  node: OperationDependencies,
): Change {
  if (value === undefined) throw invalid('value', 'is required; to store zero bytes, send an empty Value');
  checkValue(value, bucket.valueBytesMax, node.limits);
  if (lease !== undefined && (expiry !== undefined || inheritsExpiry === true))
    throw invalid('expiry', 'cannot be combined with a lease, because the value expires with the lease');
  expiryFromNow(expiry, bucket, node);
  const content = encodeContent({ kind: 'plain', value: encodeValue(value) });
  return (state, _stamp, nowMicros) =>
    putRejection(state, content, bucket, node) ??
    (lease === undefined
      ? putValue(state, content, { expiry, inheritsExpiry }, bucket, nowMicros)
      : { value: content, expiresAt: undefined, lease });
}

function updateOf(request: UpdateRequest, bucket: Bucket, node: OperationDependencies): Change {
  forbid('context', request.context.length > 0, 'check the revision');
  const total = request.changes.findIndex(({ change }) => change?.$case === 'runningTotal');
  forbid(`changes[${total}].running_total`, total >= 0, 'use count');
  const changes = changesOf(request.changes, bucket, node.limits);
  const ttl = request.ttl && ({ $case: 'ttl', value: request.ttl } as const);
  expiryFromNow(ttl, bucket, node);
  return (state, stamp, nowMicros) => {
    const changed = updatedValue(state, { changes, ttl }, { bucket, stamp, nowMicros }, node);
    assert(typeof changed !== 'string', 'a transaction has no running totals');
    return changed;
  };
}

function forbid(field: string, isSet: boolean, remedy: string): void {
  if (isSet) throw invalid(field, `is not allowed in a transaction; ${remedy} instead`);
}
