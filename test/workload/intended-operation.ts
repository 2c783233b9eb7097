/** Describes a client's next operation and builds its request. A retry sends the same message, but may set `retry`. */

import { assert } from '../../src/core/assert.ts';
import type { Duration } from '../../src/gen/google/protobuf/duration.ts';
import type {
  DeleteRequest,
  GetRequest,
  Mutation,
  Operation,
  PutRequest,
  TouchRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import {
  ConflictMode,
  Durability,
  Handoff,
  type Key,
  type ReadOptions,
  type WriteOptions,
} from '../../src/gen/kindred/v1/types.ts';
import { durationOfMs } from '../../src/grpc-server/protobuf-time.ts';
import { blindWrites, durabilities, levelMessage } from '../../src/key-value/request-options.ts';
import type { HistoryLevel, WriteAttempt } from '../checkers/history.ts';
import type { HeldContext } from './history-recorder.ts';
import { keyFields } from './key-text.ts';
import type { KnownKey } from './known-key.ts';
import { valueBytes } from './value-text.ts';

/** How a request specifies its level: by name, as a replica count, or by using the bucket's default. */
export type LevelForm = 'named' | 'count' | 'default';

export type IntendedCausality =
  | { readonly kind: 'context'; readonly context: HeldContext }
  /** A token that the server must reject, because it is corrupt or belongs to another key. */
  | { readonly kind: 'bad-context'; readonly token: Uint8Array }
  /** For a touch: uses the current version. */
  | { readonly kind: 'found' }
  | {
      readonly kind: 'blind';
      readonly mode: 'overwrite' | 'add-sibling' | 'reject';
      readonly named: boolean;
    };

export type IntendedExpiry =
  | { readonly kind: 'ttl'; readonly ms: number }
  | { readonly kind: 'default'; readonly ms: number | undefined }
  /** Only for a touch. */
  | { readonly kind: 'never' };

export interface IntendedWrite {
  readonly known: KnownKey;
  readonly action: WriteAttempt['action'];
  /** Set for a put. */
  readonly value: string | undefined;
  /** The value is padded to this length. */
  readonly length: number;
  readonly causality: IntendedCausality;
  readonly expiry: IntendedExpiry;
  readonly level: HistoryLevel;
  readonly levelForm: LevelForm;
  /** True if fallback nodes may count toward the level. */
  readonly sloppy: boolean;
  readonly durability: WriteAttempt['durability'];
  /** False if the request relies on the bucket's default durability. */
  readonly durabilityNamed: boolean;
  readonly requestId: Uint8Array | undefined;
  readonly timeoutMs: number;
  /** The ID of the first attempt, once a write with a request ID has been sent. */
  firstAttempt: number | undefined;
  /** True if the current attempt is marked as a retry. */
  isRetry?: boolean;
}

export interface IntendedRead {
  readonly known: KnownKey;
  readonly level: HistoryLevel;
  readonly levelForm: LevelForm;
  readonly minContext: HeldContext | undefined;
  /** An invalid token to send instead of `minContext`. */
  readonly badContext: Uint8Array | undefined;
  /** True if the read should fail when there are siblings. */
  readonly failsOnConflict: boolean;
  readonly final: boolean;
  readonly timeoutMs: number;
}

const noBytes = new Uint8Array(0);

type Strength = WriteOptions['strength'];

function strengthMessage(level: HistoryLevel, form: LevelForm): Strength {
  const count = replicaCounts[level];
  if (form === 'default') return undefined;
  if (form === 'count' && count !== undefined) return { $case: 'replicas', value: count };
  return { $case: 'consistency', value: levelMessage(level) };
}

/** The levels that mean a fixed number of replicas. */
const replicaCounts: Readonly<Partial<Record<HistoryLevel, number>>> = { one: 1, two: 2, three: 3 };

function keyMessage({ name }: KnownKey): Key {
  // The default bucket has two names.
  return { bucket: name.bucket === 'default' ? '' : name.bucket, ...keyFields(name.key) };
}

export function writeOptionsMessage(
  write: Pick<
    IntendedWrite,
    'level' | 'levelForm' | 'sloppy' | 'durability' | 'durabilityNamed' | 'requestId' | 'isRetry'
  >,
): WriteOptions {
  return {
    strength: strengthMessage(write.level, write.levelForm),
    handoff: write.sloppy ? Handoff.HANDOFF_SLOPPY : Handoff.HANDOFF_UNSPECIFIED,
    durability: write.durabilityNamed ? durabilities[write.durability] : Durability.DURABILITY_UNSPECIFIED,
    requestId: write.requestId ?? noBytes,
    ...(write.isRetry === true && { retry: true }),
  };
}

export function readOptionsMessage(read: Omit<IntendedRead, 'known'>): ReadOptions {
  return {
    strength: strengthMessage(read.level, read.levelForm),
    minContext: read.minContext?.token ?? read.badContext ?? noBytes,
    onConflict: read.failsOnConflict
      ? ConflictMode.CONFLICT_MODE_FAIL
      : ConflictMode.CONFLICT_MODE_UNSPECIFIED,
    omitData: false,
    fallback: [],
  };
}

function causalityMessage(causality: IntendedCausality): PutRequest['causality'] {
  switch (causality.kind) {
    case 'context':
      return { $case: 'context', value: causality.context.token };
    case 'bad-context':
      return { $case: 'context', value: causality.token };
    case 'found':
      return undefined;
    case 'blind': {
      if (!causality.named) return undefined;
      const value = blindWrites[causality.mode];
      return { $case: 'blind', value };
    }
  }
}

export function getMessage(read: IntendedRead): GetRequest {
  return { key: keyMessage(read.known), options: readOptionsMessage(read) };
}

export function keyOf(known: KnownKey): Key {
  return keyMessage(known);
}

export function putMessage(write: IntendedWrite): PutRequest {
  const { expiry } = write;
  return {
    key: keyMessage(write.known),
    value: { data: valueBytes(write.value ?? '', write.length), contentType: '', metadata: {} },
    causality: causalityMessage(write.causality),
    expiry: expiry.kind === 'ttl' ? { $case: 'ttl', value: durationOfMs(expiry.ms) } : undefined,
    options: writeOptionsMessage(write),
  };
}

export function deleteMessage(write: IntendedWrite): DeleteRequest {
  return {
    key: keyMessage(write.known),
    causality: causalityMessage(write.causality),
    options: writeOptionsMessage(write),
  };
}

export function touchMessage(write: IntendedWrite): TouchRequest {
  const { expiry, causality } = write;
  assert(expiry.kind !== 'default', 'a touch requires an expiry');
  return {
    key: keyMessage(write.known),
    expiry:
      expiry.kind === 'ttl'
        ? { $case: 'ttl', value: durationOfMs(expiry.ms) }
        : { $case: 'never', value: true },
    context:
      causality.kind === 'context'
        ? causality.context.token
        : causality.kind === 'bad-context'
          ? causality.token
          : noBytes,
    options: writeOptionsMessage(write),
  };
}

/** Builds a batch item. If `ownOptions`, it overrides the batch's options. */
export function mutationMessage(write: IntendedWrite, ownOptions: boolean): Mutation {
  if (write.action === 'delete') {
    const value = deleteMessage(write);
    return { op: { $case: 'delete', value: ownOptions ? value : { ...value, options: undefined } } };
  }
  const value = putMessage(write);
  return { op: { $case: 'put', value: ownOptions ? value : { ...value, options: undefined } } };
}

/** Builds a pipeline operation. If `ownTimeout`, it has its own timeout. */
export function operationMessage(
  id: number,
  intended: IntendedWrite | IntendedRead,
  ownTimeout: boolean,
): Operation {
  const timeout: Duration | undefined = ownTimeout ? durationOfMs(intended.timeoutMs) : undefined;
  if (!('action' in intended)) return { id, op: { $case: 'get', value: getMessage(intended) }, timeout };
  switch (intended.action) {
    case 'put':
      return { id, op: { $case: 'put', value: putMessage(intended) }, timeout };
    case 'delete':
      return { id, op: { $case: 'delete', value: deleteMessage(intended) }, timeout };
    case 'touch':
      return { id, op: { $case: 'touch', value: touchMessage(intended) }, timeout };
  }
}
