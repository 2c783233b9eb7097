/**
 * The options of a request, translated for the store: levels, durability, hand-off, what a write supersedes, when a value
 * expires, and the request id. The bucket supplies what a request leaves out. Functions named `...Message` translate options back
 * into messages.
 *
 * Functions that read a request throw OperationError, which names the field.
 */

import type { Causality, Expiry } from '../../core/causality/coordinated-write.ts';
import type { CausalContext } from '../../core/causality/record.ts';
import type { ContextTokens } from '../../core/causality/record-codec.ts';
import {
  type ConsistencyLevel,
  responsesNeeded,
  type Strength,
} from '../../core/coordinator/consistency-level.ts';
import { grouped, invalid, type OperationError } from '../../core/coordinator/failure.ts';
import type { BlindWrite, Bucket, Durability, Handoff } from '../../core/layout/bucket.ts';
import type { Duration } from '../../gen/google/protobuf/duration.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import {
  BlindWrite as WireBlindWrite,
  Durability as WireDurability,
  Handoff as WireHandoff,
  ConsistencyLevel as WireLevel,
} from '../../gen/kindred/v1/types.ts';
import { microsOfDuration, microsOfTimestamp } from '../../grpc-server/protobuf-time.ts';

// ---- levels --------------------------------------------------------------------------------

const levels: readonly (ConsistencyLevel | undefined)[] = [
  undefined,
  'any',
  'one',
  'two',
  'three',
  'quorum',
  'all',
  'local-one',
  'local-quorum',
  'each-quorum',
  'linearizable',
];

/** `undefined` for UNSPECIFIED. */
export function levelOf(wire: number, field: string): ConsistencyLevel | undefined {
  if (wire === 0) return undefined;
  const level = levels[wire];
  if (level === undefined) throw unknownChoice(field, 'consistency level');
  return level;
}

export function levelMessage(level: ConsistencyLevel): WireLevel {
  return levels.indexOf(level) as WireLevel;
}

/** UNSPECIFIED when the request named a number of replicas and not a level. */
export function achievedMessage(strength: Strength): WireLevel {
  return strength.kind === 'level' ? levelMessage(strength.level) : WireLevel.CONSISTENCY_LEVEL_UNSPECIFIED;
}

/** Computes a value for each level once, so that requests don't allocate it. */
function byLevel<Value>(valueFor: (level: ConsistencyLevel) => Value): Record<ConsistencyLevel, Value> {
  return Object.fromEntries(levels.flatMap((level) => (level ? [[level, valueFor(level)]] : []))) as Record<
    ConsistencyLevel,
    Value
  >;
}

const levelTexts = byLevel((level) => level.toUpperCase().replace('-', '_'));
const strengthOfLevel = byLevel((level): Strength => ({ kind: 'level', level }));

/** `QUORUM`, or `2` for an explicit number. Used as the `level` label of metrics and logs. */
export function strengthText(strength: Strength): string {
  return strength.kind === 'level' ? levelTexts[strength.level] : String(strength.count);
}

type WireStrength =
  | { readonly $case: 'consistency'; readonly value: WireLevel }
  | { readonly $case: 'replicas'; readonly value: number }
  | undefined;

/** How many replicas must answer. Refused when the bucket has too few. */
export function strengthOf(wire: WireStrength, bucket: Bucket, operation: 'read' | 'write'): Strength {
  let strength: Strength;
  let field = 'options.consistency';
  if (wire?.$case === 'replicas') {
    field = 'options.replicas';
    strength = { kind: 'replicas', count: wire.value };
  } else {
    const level = wire === undefined ? undefined : levelOf(wire.value, field);
    strength = strengthOfLevel[level ?? (operation === 'read' ? bucket.readLevel : bucket.writeLevel)];
  }
  const requirement = responsesNeeded(strength, bucket.replication, operation);
  if (requirement.kind === 'invalid') throw invalid(field, requirement.problem);
  return strength;
}

/** The most levels in `ReadOptions.fallback`: as many as there are. */
const fallbackLevelsMax = 9;
const noFallback: readonly ConsistencyLevel[] = [];

/** The weaker levels that a read accepts. No level may need more replicas than the one before it. */
export function fallbackOf(
  wire: readonly WireLevel[],
  strength: Strength,
  bucket: Bucket,
): readonly ConsistencyLevel[] {
  if (wire.length === 0) return noFallback;
  const field = 'options.fallback';
  if (wire.length > fallbackLevelsMax) {
    throw invalid(field, `has ${wire.length} levels; the limit is ${fallbackLevelsMax}`);
  }
  let before = responsesOf(strength, bucket, field);
  return wire.map((value, index) => {
    const level = levelOf(value, field);
    if (level === undefined) throw invalid(field, `[${index}] is UNSPECIFIED: name a level`);
    const responses = responsesOf(strengthOfLevel[level], bucket, field);
    if (responses > before) {
      throw invalid(
        field,
        `[${index}] needs ${responses} replicas, more than the ${before} of the level before it: list weaker levels only`,
      );
    }
    before = responses;
    return level;
  });
}

function responsesOf(strength: Strength, bucket: Bucket, field: string): number {
  const requirement = responsesNeeded(strength, bucket.replication, 'read');
  if (requirement.kind === 'invalid') throw invalid(field, requirement.problem);
  return requirement.responses;
}

// ---- how a write is stored -----------------------------------------------------------------

export const durabilities: Readonly<Record<Durability, WireDurability>> = {
  buffered: WireDurability.DURABILITY_BUFFERED,
  'sync-one': WireDurability.DURABILITY_SYNC_ONE,
  'sync-quorum': WireDurability.DURABILITY_SYNC_QUORUM,
};

export function durabilityOf(wire: WireDurability, bucket: Bucket): Durability {
  return choiceOf(durabilities, wire, 'options.durability', 'durability') ?? bucket.durability;
}

export const handoffs: Readonly<Record<Handoff, WireHandoff>> = {
  strict: WireHandoff.HANDOFF_STRICT,
  sloppy: WireHandoff.HANDOFF_SLOPPY,
};

export function handoffOf(wire: WireHandoff, bucket: Bucket): Handoff {
  return choiceOf(handoffs, wire, 'options.handoff', 'hand-off') ?? bucket.handoff;
}

// ---- what a write supersedes ---------------------------------------------------------------

type WireCausality =
  | { readonly $case: 'context'; readonly value: Uint8Array }
  | { readonly $case: 'blind'; readonly value: WireBlindWrite }
  | undefined;

/** What a put or a delete supersedes. An empty context counts as none. */
export function causalityOf(
  wire: WireCausality,
  bucket: Bucket,
  recordKey: Uint8Array,
  tokens: ContextTokens,
): Causality {
  if (wire?.$case === 'context') {
    const context: CausalContext | undefined = tokens.decode(wire.value, recordKey, 'context');
    if (context !== undefined) return { kind: 'context', context, exact: false };
  }
  const mode =
    wire?.$case === 'blind' ? choiceOf(blindWrites, wire.value, 'blind', 'blind write') : undefined;
  return { kind: 'blind', mode: mode ?? bucket.blindWrite };
}

export const blindWrites: Readonly<Record<BlindWrite, WireBlindWrite>> = {
  overwrite: WireBlindWrite.BLIND_WRITE_OVERWRITE,
  'add-sibling': WireBlindWrite.BLIND_WRITE_ADD_SIBLING,
  reject: WireBlindWrite.BLIND_WRITE_REJECT,
};

// ---- when a value expires ------------------------------------------------------------------

/** The longest lifetime of a value that expires: 100 years of 365.25 days, in microseconds. */
export const ttlMicrosMax: number = 100 * 365.25 * 86_400 * 1_000_000;

export type WireExpiry =
  | { readonly $case: 'ttl'; readonly value: Duration }
  | { readonly $case: 'expireTime'; readonly value: Timestamp }
  | { readonly $case: 'keepExpiry' | 'never'; readonly value: boolean }
  | undefined;

/** When the value expires. A span is counted from `nowMicros`, once, so that all replicas store the same time. */
export function expiryOf(wire: WireExpiry, bucket: Bucket, nowMicros: number): Expiry {
  if (wire === undefined) {
    if (bucket.ttlMs === undefined) return { kind: 'never' };
    return { kind: 'at', micros: nowMicros + bucket.ttlMs * 1000 };
  }
  switch (wire.$case) {
    case 'ttl': {
      const micros = microsOfDuration(wire.value, 'ttl');
      if (!(micros > 0)) throw invalid('ttl', 'must be more than zero');
      if (micros > ttlMicrosMax) throw invalid('ttl', 'is more than 100 years; leave it out for "never"');
      return { kind: 'at', micros: nowMicros + micros };
    }
    case 'expireTime': {
      const micros = microsOfTimestamp(wire.value, 'expire_time');
      if (!(micros >= 0)) throw invalid('expire_time', 'lies before 1970');
      if (micros > nowMicros + ttlMicrosMax) {
        throw invalid('expire_time', 'lies more than 100 years ahead; leave it out for "never"');
      }
      return { kind: 'at', micros };
    }
    case 'keepExpiry':
      if (!wire.value) throw invalid('keep_expiry', 'must be true when set; leave it out instead');
      return { kind: 'keep' };
    case 'never':
      if (!wire.value) throw invalid('never', 'must be true when set; leave it out instead');
      return { kind: 'never' };
  }
}

// ---- request ids ---------------------------------------------------------------------------

/** The exact length of a request id, in bytes. */
export const requestIdBytes = 16;

/** The id to store with a write. An empty one gives `undefined`. */
export function requestIdOf(id: Uint8Array | undefined, field: string): Uint8Array | undefined {
  if (id === undefined || id.length === 0) return undefined;
  if (id.length !== requestIdBytes) {
    throw invalid(field, `has ${grouped(id.length)} bytes; it must have exactly ${requestIdBytes}`);
  }
  // A copy, because the request's bytes are a view of a whole frame. Not `slice`: a Buffer's is another view.
  return new Uint8Array(id);
}

/** Looks up the name of an enum value. Returns `undefined` for UNSPECIFIED. */
export function choiceOf<Name extends string>(
  choices: Readonly<Record<Name, number>>,
  wire: number,
  field: string,
  what: string,
): Name | undefined {
  if (wire === 0) return undefined;
  for (const name in choices) if (choices[name] === wire) return name;
  throw unknownChoice(field, what);
}

/** A value of an enum that is not in this server's proto files. */
function unknownChoice(field: string, what: string): OperationError {
  return invalid(field, `is no ${what} that this server knows: see the proto file`);
}
