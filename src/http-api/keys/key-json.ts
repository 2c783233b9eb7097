/** The JSON forms of keys, versions and CRDTs. Each schema describes a form in the OpenAPI document and types the function that builds it. */

import { isUtf8 } from 'node:buffer';
import { z } from '@hono/zod-openapi';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import type { Key, MergedValue, Value, Version } from '../../gen/kindred/v1/types.ts';
import { timestampText } from '../../grpc-server/protobuf-time.ts';
import { base64Pattern, bufferOf, tokenText } from './url-bytes.ts';

export const wellFormedText = z
  .string()
  .refine((text) => !/\p{Surrogate}/u.test(text), 'must be valid Unicode');

const bytesProblem = 'must be a string or {"base64": "..."}';

export const bytesSchema = z
  .union(
    [wellFormedText, z.strictObject({ base64: z.string().regex(base64Pattern, 'is not base64') })],
    bytesProblem,
  )
  .openapi('Bytes', {
    description: 'A string if the bytes are valid UTF-8, and an object with their base64 encoding otherwise.',
  });

const valueShape = {
  value: bytesSchema,
  contentType: z.string().optional(),
  metadata: z.record(z.string(), z.string()).optional(),
};

const decimal = z
  .string()
  .regex(/^-?[0-9]+$/)
  .optional()
  .openapi({
    description: 'A 64-bit integer. It is a string because JSON numbers lose precision above 2^53.',
  });

/** A record whose values are described by the named schema, which can be the schema that contains the record. */
export function recordOf(name: string, description: string) {
  return z
    .record(z.string(), z.unknown(), 'must be an object')
    .optional()
    .openapi({ type: 'object', additionalProperties: { $ref: `#/components/schemas/${name}` }, description });
}

export const crdtSchema = z
  .object({
    count: decimal,
    countUp: decimal,
    atLeast: decimal,
    atMost: decimal,
    flag: z.boolean().optional(),
    assign: z
      .union([bytesSchema, z.object(valueShape)])
      .optional()
      .openapi({
        description: 'A register. It is an object with a `value` if it has a content type or metadata.',
      }),
    set: z.array(bytesSchema).optional(),
    onceSet: z.array(bytesSchema).optional(),
    fields: recordOf('Crdt', 'The fields of a map, by name.'),
  })
  .openapi('Crdt', {
    description: 'The value of a CRDT. Each type has the same name as the change that updates it.',
  });

export const versionSchema = z
  .object({
    ...valueShape,
    value: bytesSchema.optional(),
    deleted: z.literal(true).optional(),
    crdt: crdtSchema.optional(),
    writtenAt: z.iso.datetime().optional(),
    expiresAt: z.iso.datetime().optional(),
  })
  .openapi('Version', {
    description: 'One version of a key. It has exactly one of `value`, `deleted` and `crdt`.',
  });

export const stateSchema = z
  .object({
    state: z.enum(['found', 'conflict', 'absent']),
    versions: z.array(versionSchema),
    context: z.string().openapi({ description: 'Send it in `Kindred-Context` to replace these versions.' }),
    revision: z.int().optional().openapi({ description: 'The revision of a key in a linearizable bucket.' }),
  })
  .openapi('KeyState');

export const keySchema = z.object({ key: bytesSchema, group: bytesSchema.optional() });

export function bytesJson(bytes: Uint8Array): z.output<typeof bytesSchema> {
  return isUtf8(bytes) ? bufferOf(bytes).toString() : { base64: bufferOf(bytes).toString('base64') };
}

export function keyJson({ key, group, groupKey }: Key): z.output<typeof keySchema> {
  if (group === undefined || group.length === 0) return { key: bytesJson(key) };
  return { key: bytesJson(groupKey ?? key), group: bytesJson(group) };
}

function valueJson({ data, contentType, metadata }: Value): z.output<z.ZodObject<typeof valueShape>> {
  return {
    value: bytesJson(data),
    contentType: contentType === '' ? undefined : contentType,
    metadata: Object.keys(metadata).length === 0 ? undefined : metadata,
  };
}

function registerJson(register: Value): z.output<typeof crdtSchema>['assign'] {
  const json = valueJson(register);
  return json.contentType === undefined && json.metadata === undefined ? json.value : json;
}

export function crdtJson(value: MergedValue): z.output<typeof crdtSchema> {
  const { count, countUp, atLeast, atMost, flag } = value;
  const fields = Object.entries(value.fields).map(([name, field]) => [name, crdtJson(field)] as const);
  return {
    count,
    countUp,
    atLeast,
    atMost,
    flag,
    assign: value.assign && registerJson(value.assign),
    set: value.set?.members.map(bytesJson),
    onceSet: value.onceSet?.members.map(bytesJson),
    fields: fields.length === 0 ? undefined : Object.fromEntries(fields),
  };
}

export function versionJson({
  body,
  writtenAt,
  expireTime,
}: Pick<Version, 'body' | 'writtenAt' | 'expireTime'>): z.output<typeof versionSchema> {
  return {
    ...(body?.$case === 'value' && valueJson(body.value)),
    ...(body?.$case === 'merged' && { crdt: crdtJson(body.value) }),
    ...(body?.$case === 'deleted' && { deleted: true }),
    writtenAt: writtenAt && timestampText(writtenAt),
    expiresAt: expireTime && timestampText(expireTime),
  };
}

export function stateJson({ state, versions, context, revision }: GetResponse): z.output<typeof stateSchema> {
  const hasValue = state === GetResponse_State.STATE_CONFLICT ? 'conflict' : 'found';
  return {
    state: versions.length === 0 ? 'absent' : hasValue,
    versions: versions.map(versionJson),
    context: tokenText(context),
    revision,
  };
}
