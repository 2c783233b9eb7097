/**
 * Converts request options to their internal form, using the bucket's defaults for unset options. Invalid options throw an
 * OperationError that names the field. Functions named `...Message` convert in the other direction.
 */

import type { CausalContext } from '../core/causality/record.ts';
import type { ContextTokens } from '../core/causality/record-codec.ts';
import type { Causality, Expiry } from '../core/causality/write-intent.ts';
import {
  type ConsistencyLevel,
  consistencyLevels,
  quorumOf,
  responsesNeeded,
  type Strength,
} from '../core/consistency-level.ts';
import { grouped, invalid, type OperationError } from '../core/failure.ts';
import type { BlindWrite, Bucket, Durability, Handoff } from '../core/layout/bucket.ts';
import type { PutRequest, TouchRequest } from '../gen/kindred/v1/kv.ts';
import {
  type ReadOptions,
  BlindWrite as WireBlindWrite,
  Durability as WireDurability,
  Handoff as WireHandoff,
  ConsistencyLevel as WireLevel,
} from '../gen/kindred/v1/types.ts';
import { microsOfDuration, microsOfTimestamp } from '../grpc-server/protobuf-time.ts';

// ---- levels --------------------------------------------------------------------------------

/** The index of a level is its number in the API. */
const levels: readonly (ConsistencyLevel | undefined)[] = [undefined, ...consistencyLevels];

/** Returns `undefined` for UNSPECIFIED. */
export function levelOf(wire: number, field: string): ConsistencyLevel | undefined {
  if (wire === 0) return undefined;
  const level = levels[wire];
  if (level === undefined) throw unknownChoice(field, 'consistency level');
  return level;
}

export function levelMessage(level: ConsistencyLevel): WireLevel {
  return levels.indexOf(level) as WireLevel;
}

/** Returns UNSPECIFIED if the request specified a replica count instead of a level. */
export function achievedMessage(strength: Strength): WireLevel {
  return strength.kind === 'level' ? levelMessage(strength.level) : WireLevel.CONSISTENCY_LEVEL_UNSPECIFIED;
}

/** Precomputes a value for each consistency level, to avoid an allocation on every request. */
function byLevel<Value>(valueFor: (level: ConsistencyLevel) => Value): Record<ConsistencyLevel, Value> {
  const entries = consistencyLevels.map((level) => [level, valueFor(level)]);
  return Object.fromEntries(entries) as Record<ConsistencyLevel, Value>;
}

const levelTexts = byLevel((level) => level.toUpperCase().replace('-', '_'));
const strengthOfLevel = byLevel((level): Strength => ({ kind: 'level', level }));

/** Returns a name such as `QUORUM`, or `2` for a replica count. Used as the `level` label in metrics and logs. */
export function strengthText(strength: Strength): string {
  return strength.kind === 'level' ? levelTexts[strength.level] : String(strength.count);
}

/** Returns the requested consistency level or replica count. Throws if the bucket has too few replicas for it. */
export function strengthOf(
  wire: ReadOptions['strength'],
  bucket: Bucket,
  operation: 'read' | 'write',
): Strength {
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

/** The maximum number of fallback levels, which equals the number of consistency levels that a read can use. */
const fallbackLevelsMax = 9;
const noFallback: readonly ConsistencyLevel[] = [];

/**
 * Returns the fallback levels of a read. No level may require more replicas than the one before it. The three quorum levels may
 * appear in any order, because each can succeed when another fails.
 */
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
  let before = Math.max(...responsesOf(strength, bucket, field));
  return wire.map((value, index) => {
    const level = levelOf(value, field);
    if (level === undefined)
      throw invalid(field, `entry ${index} is UNSPECIFIED; specify a consistency level`);
    const counts = responsesOf(strengthOfLevel[level], bucket, field);
    const responses = Math.min(...counts);
    if (responses > before) {
      throw invalid(
        field,
        `entry ${index} requires ${responses} replicas, but the previous level requires only ${before}; list the levels from strongest to weakest`,
      );
    }
    before = Math.max(...counts);
    return level;
  });
}

/** Returns the numbers of responses that a level can stand for. With regions, a regional quorum level has several. */
function responsesOf(strength: Strength, bucket: Bucket, field: string): readonly number[] {
  const requirement = responsesNeeded(strength, bucket.replication, 'read');
  if (requirement.kind === 'invalid') throw invalid(field, requirement.problem);
  const { responses } = requirement;
  if (bucket.copies === undefined || strength.kind !== 'level') return [responses];
  const majorities = Object.values(bucket.copies).map(quorumOf);
  if (strength.level === 'local-quorum') return [responses, ...majorities];
  return strength.level === 'each-quorum'
    ? [responses, majorities.reduce((sum, each) => sum + each)]
    : [responses];
}

// ---- durability and handoff ----------------------------------------------------------------

export const durabilities: Readonly<Record<Durability, WireDurability>> = {
  buffered: WireDurability.DURABILITY_BUFFERED,
  'sync-one': WireDurability.DURABILITY_SYNC_ONE,
  'sync-quorum': WireDurability.DURABILITY_SYNC_QUORUM,
};

export function durabilityOf(wire: WireDurability, bucket: Bucket): Durability {
  return choiceOf(durabilities, wire, 'options.durability', 'durability mode') ?? bucket.durability;
}

export const handoffs: Readonly<Record<Handoff, WireHandoff>> = {
  strict: WireHandoff.HANDOFF_STRICT,
  sloppy: WireHandoff.HANDOFF_SLOPPY,
};

export function handoffOf(wire: WireHandoff, bucket: Bucket): Handoff {
  return choiceOf(handoffs, wire, 'options.handoff', 'handoff mode') ?? bucket.handoff;
}

// ---- causality -----------------------------------------------------------------------------

/** Determines which versions a put or delete supersedes. An empty context counts as no context. */
export function causalityOf(
  wire: PutRequest['causality'],
  bucket: Bucket,
  recordKey: Uint8Array,
  tokens: ContextTokens,
): Causality {
  if (wire?.$case === 'context') {
    const context: CausalContext | undefined = tokens.decode(wire.value, recordKey, 'context');
    if (context !== undefined) return { kind: 'context', context };
  }
  const mode =
    wire?.$case === 'blind' ? choiceOf(blindWrites, wire.value, 'blind', 'blind write mode') : undefined;
  return { kind: 'blind', mode: mode ?? bucket.blindWrite };
}

/** Validates the `keeps_later` option of a put or delete. */
export function keepsLaterOf(request: Pick<PutRequest, 'keepsLater' | 'causality'>): boolean {
  const { keepsLater = false, causality } = request;
  if (keepsLater && (causality?.$case !== 'context' || causality.value.length === 0))
    throw invalid(
      'keeps_later',
      'requires a context; pass the context from an earlier response for this key',
    );
  return keepsLater;
}

export const blindWrites: Readonly<Record<BlindWrite, WireBlindWrite>> = {
  overwrite: WireBlindWrite.BLIND_WRITE_OVERWRITE,
  'add-sibling': WireBlindWrite.BLIND_WRITE_ADD_SIBLING,
  reject: WireBlindWrite.BLIND_WRITE_REJECT,
};

// ---- expiration ----------------------------------------------------------------------------

/** The maximum TTL: 100 years of 365.25 days, in microseconds. */
export const ttlMicrosMax: number = 100 * 365.25 * 86_400 * 1_000_000;

const withoutExpiry =
  'to store a value that does not expire, omit it from a put in a bucket without a default TTL, or set `never`';

export type WireExpiry = PutRequest['expiry'] | TouchRequest['expiry'];

/** Converts a TTL to an absolute time once, using `nowMicros`, so that all replicas store the same expiration time. */
export function expiryOf(wire: WireExpiry, bucket: Bucket, nowMicros: number): Expiry {
  if (wire === undefined) {
    if (bucket.ttlMs === undefined) return { kind: 'never' };
    return { kind: 'at', micros: nowMicros + bucket.ttlMs * 1000 };
  }
  switch (wire.$case) {
    case 'ttl': {
      const micros = microsOfDuration(wire.value, 'ttl');
      if (!(micros > 0)) throw invalid('ttl', 'must be greater than zero');
      if (micros > ttlMicrosMax) throw invalid('ttl', `must be at most 100 years; ${withoutExpiry}`);
      return { kind: 'at', micros: nowMicros + micros };
    }
    case 'expireTime': {
      const micros = microsOfTimestamp(wire.value, 'expire_time');
      if (!(micros >= 0)) throw invalid('expire_time', 'must not be before 1970');
      if (micros > nowMicros + ttlMicrosMax) {
        throw invalid('expire_time', `must be at most 100 years in the future; ${withoutExpiry}`);
      }
      return { kind: 'at', micros };
    }
    case 'keepExpiry':
      if (!wire.value)
        throw invalid('keep_expiry', 'must be true if set; omit the field instead of setting it to false');
      return {
        kind: 'keep',
        micros: bucket.ttlMs === undefined ? undefined : nowMicros + bucket.ttlMs * 1000,
      };
    case 'never':
      if (!wire.value)
        throw invalid('never', 'must be true if set; omit the field instead of setting it to false');
      return { kind: 'never' };
  }
}

// ---- request IDs ---------------------------------------------------------------------------

export const requestIdBytes = 16;

/** Validates a request ID. Returns `undefined` if it is empty. */
export function requestIdOf(id: Uint8Array | undefined, field: string): Uint8Array | undefined {
  if (id === undefined || id.length === 0) return undefined;
  if (id.length !== requestIdBytes) {
    throw invalid(field, `must be exactly ${requestIdBytes} bytes long, got ${grouped(id.length)}`);
  }
  // Copy the bytes, because they are a view into the whole frame. `slice` on a Buffer would return another view.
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

/** Returns the error for an enum value that is not in this server's proto files. */
function unknownChoice(field: string, what: string): OperationError {
  return invalid(
    field,
    `is not a ${what} that this server supports; see the proto file for the valid values`,
  );
}
