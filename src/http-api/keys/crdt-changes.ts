/**
 * Converts the body of a PATCH to the changes of an update.
 *
 * The schemas check one level at a time, and this file walks the fields, set members and metadata. A recursive schema would follow any
 * depth, and would collect an error for every invalid member before it reported the first.
 */

import { z } from '@hono/zod-openapi';
import { clientChangesMax, nameBytesMax, pathNamesMax } from '../../core/crdt/change-limits.ts';
import { invalid, tooLarge } from '../../core/failure.ts';
import type { Change, SetChange } from '../../gen/kindred/v1/kv.ts';
import type { Value } from '../../gen/kindred/v1/types.ts';
import { type Duplicate, duplicateProblem, duplicatesIn } from '../exact-json.ts';
import { bytesSchema, recordOf, wellFormedText } from './key-json.ts';
import { validate } from './validate.ts';

/** A 64-bit integer, written as a JSON number or as a string, which is how the JSON form of gRPC prints it. */
export function integer(min: bigint, max: bigint) {
  const problem = `must be a whole number from ${min} to ${max}`;
  const digits = min === 0n ? /^[0-9]{1,20}$/ : /^-?[0-9]{1,19}$/;
  // The document itself is written with JavaScript's numbers, so it states larger bounds as a format.
  const bounds =
    max <= Number.MAX_SAFE_INTEGER ? { maximum: Number(max) } : { format: min === 0n ? 'uint64' : 'int64' };
  const number = z
    .custom<number | bigint>((value) => typeof value === 'bigint' || Number.isSafeInteger(value), problem)
    .openapi({ type: 'integer', ...(min === 0n && { minimum: 0 }), ...bounds });
  return z
    .union([number, z.string().regex(digits, problem)], problem)
    .transform((value) => BigInt(value))
    .refine((value) => value >= min && value <= max, problem);
}

export const signed = (description: string) =>
  integer(-(2n ** 63n), 2n ** 63n - 1n)
    .optional()
    .openapi({ description });

const members = z
  .array(z.unknown(), 'must be an array')
  .optional()
  .openapi({ type: 'array', items: { $ref: '#/components/schemas/Bytes' } });

const setSchema = z.strictObject(
  { add: members, remove: members },
  'must be an object such as {"add": ["a"], "remove": ["b"]}',
);

const registerSchema = z.strictObject({
  value: bytesSchema,
  contentType: wellFormedText.optional(),
  metadata: z
    .record(z.string(), z.unknown())
    .optional()
    .openapi({ type: 'object', additionalProperties: { type: 'string' } }),
});

export const changesSchema = z
  .strictObject(
    {
      remove: z
        .literal(true)
        .optional()
        .openapi({ description: 'Removes this field of a map, before any other change to it.' }),
      count: signed('Adds to a counter. A negative number subtracts.'),
      countUp: integer(0n, 2n ** 64n - 1n)
        .optional()
        .openapi({ description: 'Adds to a grow-only counter.' }),
      atLeast: signed('Raises a maximum to at least this number.'),
      atMost: signed('Lowers a minimum to at most this number.'),
      flag: z
        .boolean('must be true or false')
        .optional()
        .openapi({ description: 'Enables or disables a flag.' }),
      assign: z
        .union(
          [bytesSchema, registerSchema],
          'must be a string, {"base64": "..."} or {"value": ..., "contentType": "..."}',
        )
        .optional()
        .openapi({ description: 'Sets a last-write-wins register.' }),
      set: setSchema.optional().openapi({ description: 'Adds and removes members of a set.' }),
      onceSet: setSchema.optional().openapi({
        description: 'Changes a two-phase set, in which a removed member can never be added again.',
      }),
      fields: recordOf(
        'Changes',
        `Changes the fields of a map, by name. Maps nest up to ${pathNamesMax} deep.`,
      ),
    },
    'must be an object such as {"count": 1}',
  )
  .openapi('Changes', { minProperties: 1, example: { count: 1 } });

/** `source` is the text that `json` was parsed from. Throws an OperationError that names the invalid member. */
export function changesOf(json: unknown, source: Buffer): Change[] {
  for (const duplicate of duplicatesIn(source))
    if (!isRedundant(duplicate)) throw invalid('body', duplicateProblem(duplicate));
  const changes: Change[] = [];
  collect(json, [], ['body'], changes);
  return changes;
}

/** Parsing drops the earlier member. That is harmless only if the later one is the same change, and isn't an increment. */
function isRedundant({ name, earlier, later }: Duplicate): boolean {
  return earlier === later && !/"count(?:Up)?":[^{]/.test(JSON.stringify({ [name]: JSON.parse(later) }));
}

/**
 * The update checks the same limits, but only after it has been encoded. Each change repeats the names of its path, so a small body
 * could take gigabytes by then. The limit on a path also bounds the recursion.
 */
function collect(json: unknown, path: string[], at: readonly string[], changes: Change[]): void {
  if (path.length > pathNamesMax)
    throw invalid('body', `nests fields too deeply; the limit is ${pathNamesMax} levels`);
  const parsed = validate(changesSchema, json, at);
  const before = changes.length;
  const add = (change: Change['change']): number => changes.push({ path, change });
  if (parsed.remove) add({ $case: 'remove', value: true });
  for (const $case of ['count', 'countUp', 'atLeast', 'atMost'] as const)
    if (parsed[$case] !== undefined) add({ $case, value: String(parsed[$case]) });
  if (parsed.flag !== undefined) add({ $case: 'flag', value: parsed.flag });
  // Read the records from the input, because parsing drops a member named `__proto__`.
  const { assign, fields = {} } = json as { assign?: { metadata?: object }; fields?: object };
  if (parsed.assign !== undefined)
    add({
      $case: 'assign',
      value: registerOf(parsed.assign, assign?.metadata ?? {}, [...at, 'assign', 'metadata']),
    });
  for (const $case of ['set', 'onceSet'] as const) {
    const set = parsed[$case];
    if (set !== undefined) add({ $case, value: setChangeOf(set, [...at, $case]) });
  }
  for (const [name, field] of Object.entries(fields)) {
    const below = [...at, 'fields', name.slice(0, 64)];
    const nameBytes = Buffer.byteLength(name);
    if (nameBytes > nameBytesMax) throw tooLarge(below.join('.'), nameBytes, nameBytesMax);
    collect(field, [...path, validate(wellFormedText, name, below)], below, changes);
  }
  if (changes.length > clientChangesMax)
    throw invalid('changes', `has more than ${clientChangesMax} items; split the update`, 'too-large');
  if (changes.length === before) throw invalid(at.join('.'), 'must contain a change, such as {"count": 1}');
}

export function bytesOfJson(json: z.output<typeof bytesSchema>): Uint8Array {
  return typeof json === 'string' ? Buffer.from(json) : Buffer.from(json.base64, 'base64');
}

function setChangeOf(set: z.output<typeof setSchema>, at: readonly string[]): SetChange {
  const list = (name: 'add' | 'remove'): Uint8Array[] =>
    (set[name] ?? []).map((member, index) =>
      bytesOfJson(validate(bytesSchema, member, [...at, name, `${index}`])),
    );
  return { add: list('add'), remove: list('remove') };
}

function registerOf(
  json: z.output<typeof bytesSchema | typeof registerSchema>,
  metadata: object,
  at: readonly string[],
): Value {
  if (typeof json === 'string' || 'base64' in json)
    return { data: bytesOfJson(json), contentType: '', metadata: {} };
  const entries = Object.entries(metadata).map((entry) =>
    entry.map((text) => validate(wellFormedText, text, at)),
  );
  return {
    data: bytesOfJson(json.value),
    contentType: json.contentType ?? '',
    metadata: Object.fromEntries(entries),
  };
}
