/** The query parameters and headers that several routes share, and their conversion to request fields. The names match the CLI's options. */

import { createHash } from 'node:crypto';
import { z } from '@hono/zod-openapi';
import { invalid } from '../../core/failure.ts';
import type { Duration } from '../../gen/google/protobuf/duration.ts';
import {
  ConsistencyLevel,
  Durability,
  Handoff,
  type Key,
  type KeyRange,
  type ReadOptions,
  type WriteOptions,
} from '../../gen/kindred/v1/types.ts';
import { durationOfMs } from '../../grpc-server/protobuf-time.ts';
import type { Parsed } from './route.ts';
import { base64Pattern, bytesOf, type Encoding, encodings } from './url-bytes.ts';

export const noBytes = new Uint8Array(0);

/** Returns the values of a protobuf enum by their CLI spelling, such as `local-quorum`. */
export function spellings<Value extends number>(
  values: Readonly<Record<string, Value>>,
  prefix: string,
): ReadonlyMap<string, Value> {
  return new Map(
    Object.entries(values)
      .filter(([, value]) => value > 0)
      .map(([name, value]) => [name.slice(prefix.length).toLowerCase().replaceAll('_', '-'), value]),
  );
}

/** A parameter that selects one of `values` by name. */
export function choice<Value>(values: ReadonlyMap<string, Value>, description: string) {
  return z
    .enum([...values.keys()])
    .transform((name) => values.get(name) as Value)
    .optional()
    .openapi({ description });
}

export function flag(description: string) {
  return z
    .enum(['true', 'false'])
    .transform((text) => text === 'true')
    .optional()
    .openapi({ type: 'boolean', description });
}

export function count(maximum: number, description: string) {
  const problem = `must be a whole number from 1 to ${maximum}`;
  return z
    .string()
    .refine((text) => /^[1-9]\d*$/.test(text) && Number(text) <= maximum, problem)
    .transform(Number)
    .optional()
    .openapi({ type: 'integer', minimum: 1, maximum, description });
}

/** A context or a resume token. An empty one is rejected, because it is probably an unset variable. */
export function token(description: string) {
  return z
    .string()
    .min(1, 'is empty; pass a token from an earlier response, or omit it')
    .regex(base64Pattern, 'is not base64; pass the token from the earlier response unchanged')
    .transform((text): Uint8Array => Buffer.from(text, 'base64'))
    .optional()
    .openapi({ description });
}

const unitMs = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;

export function ttl(description: string) {
  return z
    .string('must be a string with a unit, such as "30s"')
    .regex(
      /^(?:[0-9]{1,12}(?:\.[0-9]{1,9})?(?:ms|s|m|h|d)){1,5}$/,
      'must be a number with a unit, such as 500ms, 30s, 5m, 1h30m or 7d',
    )
    .transform((text): Duration => {
      let totalMs = 0;
      for (const [, amount, unit] of text.matchAll(/([\d.]+)([a-z]+)/g))
        totalMs += Number(amount) * unitMs[unit as keyof typeof unitMs];
      // Clamp the TTL so that it can be encoded. The operation then rejects it with a message that states the limit.
      return durationOfMs(Math.min(Math.round(totalMs), Number.MAX_SAFE_INTEGER));
    })
    .optional()
    .openapi({ description });
}

export const levels = spellings(ConsistencyLevel, 'CONSISTENCY_LEVEL_');

export const bucketPath = {
  bucket: z
    .string()
    .regex(/^[a-z0-9_.-]{1,64}$/, 'must be 1 to 64 lowercase letters, digits, underscores, dots or hyphens')
    .openapi({ description: 'The name of the bucket.', example: 'default' }),
};

export const keyPath = {
  ...bucketPath,
  key: z.string().min(1, 'must not be empty; to list keys, remove the trailing slash').openapi({
    description: 'The key: up to 1,024 percent-encoded bytes. Slashes and dots have no special meaning.',
    example: 'greeting',
  }),
};

const encoding = z.enum(encodings).optional().openapi({
  description:
    'Decodes the key, the group, the delimiter and the bounds of a range from base64 or hex. Use it for the keys `.` and `..`, which most HTTP clients remove from a path.',
});

export const keyQuery = {
  group: z
    .string()
    .min(1, 'is empty; omit it for keys without a group')
    .optional()
    .openapi({ description: 'The key group.' }),
  encoding,
};

const bound = (description: string) => z.string().optional().openapi({ description });

export const rangeQuery = {
  prefix: bound('Includes only the keys that start with this prefix.'),
  start: bound('The first key of the range (inclusive).'),
  end: bound('The end of the range (exclusive).'),
  group: bound('Includes only the keys in this key group. An empty group selects the ungrouped keys.'),
  encoding,
};

export const strengthQuery = {
  level: choice(levels, "The consistency level. Default: the bucket's setting."),
  replicas: count(255, 'The number of replicas that must respond, instead of `level`.'),
};

export const writeQuery = {
  ...keyQuery,
  ...strengthQuery,
  durability: choice(
    spellings(Durability, 'DURABILITY_'),
    "Which replicas must sync the write to disk. Default: the bucket's setting.",
  ),
  handoff: choice(
    spellings(Handoff, 'HANDOFF_'),
    "Whether fallback nodes count toward the consistency level. Default: the bucket's setting.",
  ),
};

export const writeHeaders = {
  'Kindred-Context': token(
    'The context of an earlier response. The write replaces the versions that it covers.',
  ),
  'Idempotency-Key': z
    .string()
    .regex(/^[!-~]{1,255}$/, 'must be 1 to 255 ASCII characters without spaces, such as a UUID')
    .optional()
    .openapi({
      description:
        'A unique ID for this write, such as a UUID. For 10 minutes, an ID is applied at most once.',
    }),
};

export function keyOf(
  { bucket, key }: Parsed<typeof keyPath>,
  query: { readonly group?: string | undefined; readonly encoding?: Encoding | undefined },
): Key {
  const bytes = bytesOf(key, query.encoding, 'key');
  if (query.group === undefined) return { bucket, key: bytes };
  return { bucket, key: noBytes, group: bytesOf(query.group, query.encoding, 'group'), groupKey: bytes };
}

export function rangeOf(bucket: string, query: Parsed<typeof rangeQuery>): KeyRange {
  const bytes = (name: 'prefix' | 'start' | 'end' | 'group'): Uint8Array =>
    bytesOf(query[name] ?? '', query.encoding, name);
  const group = query.group === undefined ? undefined : bytes('group');
  return { bucket, group, prefix: bytes('prefix'), start: bytes('start'), end: bytes('end') };
}

export function strengthOf({ level, replicas }: Parsed<typeof strengthQuery>): ReadOptions['strength'] {
  if (replicas === undefined) return level === undefined ? undefined : { $case: 'consistency', value: level };
  if (level !== undefined) throw exclusive('replicas', 'level');
  return { $case: 'replicas', value: replicas };
}

export function writeOptionsOf(
  query: Parsed<typeof writeQuery>,
  { 'Idempotency-Key': id }: Parsed<typeof writeHeaders>,
): WriteOptions {
  return {
    strength: strengthOf(query),
    durability: query.durability ?? Durability.DURABILITY_UNSPECIFIED,
    handoff: query.handoff ?? Handoff.HANDOFF_UNSPECIFIED,
    requestId: id === undefined ? noBytes : requestIdOf(id),
    // HTTP clients resend a request unchanged, so any attempt may be a retry.
    retry: id !== undefined,
  };
}

/** A UUID or 32 hex digits become the same request ID as in the CLI. Any other text is hashed to 16 bytes. */
function requestIdOf(header: string): Uint8Array {
  const id = header.replace(/^"(.+)"$/, '$1');
  if (/^[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}$/i.test(id))
    return Buffer.from(id.replaceAll('-', ''), 'hex');
  return createHash('sha256').update(id).digest().subarray(0, 16);
}

export function exclusive(field: string, other: string): Error {
  return invalid(field, `cannot be combined with ${other}; use only one of them`);
}
