/** The writes of the Data page. Each one affects only the state of the key that the user has seen. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import { durationFromMs } from '@bufbuild/protobuf/wkt';
import { notApplied, type Write } from '../../api/attempts.ts';
import { keyValue } from '../../api/clients.ts';
import { failureOf } from '../../api/failure.ts';
import { keyMessage } from '../../api/keys.ts';
import { writeTimeoutMs as timeoutMs } from '../../api/queries.ts';
import { readBeforeWrite, requireValue } from '../../api/write-checks.ts';
import { type Bucket, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { type GetResponse, GetResponse_State, type PutRequestSchema } from '../../gen/kindred/v1/kv_pb.ts';
import { BlindWrite, type MergedValue, type ValueSchema } from '../../gen/kindred/v1/types_pb.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { type ChangeInit, ignoredChange } from './crdt-change.ts';

export interface Target {
  readonly address: LinkedKey;
  readonly bucket: Bucket;
  /** The state of the key that the user saw. */
  readonly seen: GetResponse;
}

type ValueInit = MessageInitShape<typeof ValueSchema>;
type PutInit = Exclude<MessageInitShape<typeof PutRequestSchema>, { $typeName: string }>;
type Expiry = NonNullable<PutInit['expiry']>;

const changed = 'the key has changed since you opened this dialog';
const exists = 'a key with this name already exists. Choose another name, or open the key to edit it';

function causality({
  seen,
}: Target): Pick<PutInit, 'condition'> | { causality: { case: 'context'; value: Uint8Array } } {
  if (seen.revision === undefined) return { causality: { case: 'context', value: seen.context } };
  if (seen.state === GetResponse_State.ABSENT)
    return { condition: { test: { case: 'absent', value: true } } };
  return { condition: { test: { case: 'revision', value: seen.revision } } };
}

function put(request: PutInit, rejection: string): Write {
  return async (options) => {
    const { applied, versionsHeld } = await keyValue.put({ ...request, options }, { timeoutMs });
    if (applied === false) throw notApplied(rejection);
    return versionsHeld > 1
      ? 'The value was saved as a sibling of a concurrent write.'
      : 'The value was saved.';
  };
}

function after(ttlMs: number | undefined): Expiry {
  return ttlMs === undefined ? { case: undefined } : { case: 'ttl', value: durationFromMs(ttlMs) };
}

/** Reads a key that is about to be created, and fails if it exists. */
export async function absentTarget(address: LinkedKey, bucket: Bucket): Promise<Target> {
  const seen = await readBeforeWrite(address);
  if (seen.state !== GetResponse_State.ABSENT) throw notApplied(exists);
  return { address, bucket, seen };
}

export function createValue(target: Target, value: ValueInit, ttlMs: number | undefined): Write {
  // With last write wins, a context would not protect a value that was created after the read.
  const guard =
    target.bucket.conflictPolicy === ConflictPolicy.LAST_WRITE_WINS
      ? { causality: { case: 'blind', value: BlindWrite.REJECT } as const }
      : causality(target);
  return put({ key: keyMessage(target.address), value, expiry: after(ttlMs), ...guard }, exists);
}

/** Replaces the value, and keeps its expiration time. */
export async function replaceValue(target: Target, value: ValueInit): Promise<Write> {
  if (target.seen.state !== GetResponse_State.ABSENT) await requireValue(target.address);
  const expiry = expiryOf(target.seen);
  return put(
    { key: keyMessage(target.address), value, expiry, inheritsExpiry: true, ...causality(target) },
    changed,
  );
}

function expiryOf({ versions: [version], revision }: GetResponse): Expiry {
  // A deleted key has no expiration time to keep, so the bucket's default TTL applies.
  if (version === undefined) return after(undefined);
  // keep_expiry would make the value permanent if the version that the user saw had expired or been deleted.
  return version.expireTime === undefined || revision !== undefined
    ? { case: 'keepExpiry', value: true }
    : { case: 'expireTime', value: version.expireTime };
}

/** Without a TTL, the key never expires. */
export function setTtl(target: Target, ttlMs: number | undefined): Write {
  const key = keyMessage(target.address);
  const { context } = target.seen;
  const expiry =
    ttlMs === undefined
      ? ({ case: 'never', value: true } as const)
      : ({ case: 'ttl', value: durationFromMs(ttlMs) } as const);
  return async (options) => {
    const { applied } = await keyValue.touch({ key, expiry, context, options }, { timeoutMs });
    if (!applied) throw notApplied('the key has been deleted or has expired');
    return 'The TTL was saved.';
  };
}

export function deleteKey(target: Target, purge: boolean): Write {
  const keepsLater = target.bucket.conflictPolicy === ConflictPolicy.LAST_WRITE_WINS;
  const key = keyMessage(target.address);
  const request = { key, ...causality(target), ...(keepsLater && { keepsLater }), ...(purge && { purge }) };
  const result = (hasSurvivor: boolean): string =>
    hasSurvivor ? 'A concurrent write survived the deletion.' : 'The deletion was applied.';
  return async (options) => {
    const { applied, versionsHeld, context } = await keyValue.delete({ ...request, options }, { timeoutMs });
    if (applied === false) throw notApplied(changed);
    if (!keepsLater) return result(versionsHeld > 1);
    // With last write wins, a key holds one version whichever write has won, so only a read can tell.
    return await keyValue.get({ key, options: { omitData: true, minContext: context } }, { timeoutMs }).then(
      ({ state }) => result(state !== GetResponse_State.ABSENT),
      (error: unknown) =>
        `The deletion was saved, but the check for a concurrent write failed: ${failureOf(error).message}`,
    );
  };
}

export function updateCrdt({ address, seen }: Target, change: ChangeInit, ttlMs?: number): Write {
  const ttl = ttlMs === undefined ? {} : { ttl: durationFromMs(ttlMs) };
  const request = { key: keyMessage(address), changes: [change], context: seen.context, ...ttl };
  return async (options) => {
    const { value, context } = await keyValue.update({ ...request, options }, { timeoutMs });
    const problem = ignoredChange(change, mergedOf(seen), value ?? (await readUpdated(address, context)));
    if (problem !== undefined) throw notApplied(problem);
    return 'The change was applied.';
  };
}

/** The response to an update omits a large value. The update has been applied, so a failure must not say otherwise. */
async function readUpdated(address: LinkedKey, minContext: Uint8Array): Promise<MergedValue | undefined> {
  const read = keyValue.get({ key: keyMessage(address), options: { minContext } }, { timeoutMs });
  return mergedOf(
    await read.catch((error: unknown) => {
      throw new Error(`the result could not be read. ${failureOf(error).message}`);
    }),
  );
}

export function mergedOf({ versions: [version] }: GetResponse): MergedValue | undefined {
  return version?.body.case === 'merged' ? version.body.value : undefined;
}
