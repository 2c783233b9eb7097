/** The JSON form of a transaction, which the HTTP API and `kindred transact` both read. */

import { z } from '@hono/zod-openapi';
import { invalid } from '../../core/failure.ts';
import { splitBucketGroup } from '../../core/layout/record-key.ts';
import {
  type Check,
  type Condition,
  type Lease,
  Mutation,
  type TransactRequest,
  type TransactResponse,
} from '../../gen/kindred/v1/kv.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';
import { duplicateProblem, duplicatesIn } from '../exact-json.ts';
import { bytesOfJson, integer, signed } from './crdt-changes.ts';
import { bytesSchema, wellFormedText } from './key-json.ts';
import { exclusive, noBytes, ttl } from './parameters.ts';
import { validate } from './validate.ts';

export type JsonTransaction =
  | { readonly kind: 'read'; readonly keys: Key[] }
  | { readonly kind: 'write'; readonly request: Omit<TransactRequest, 'options'> };

const itemsMax = 100;
const named = { key: bytesSchema, group: bytesSchema.optional() };
const yes = (description: string) => z.literal(true).optional().openapi({ description });
const revision = integer(0n, BigInt(Number.MAX_SAFE_INTEGER))
  .transform(Number)
  .openapi({ description: 'The revision from an earlier response.' });
const path = z
  .array(wellFormedText, 'must be an array of field names')
  .optional()
  .openapi({ description: "The counter's field in a map." });

const keySchema = z.strictObject(named);
const leaseSchema = z.strictObject(
  { ...named, revision },
  'must be an object such as {"key": "web-1", "revision": 7}',
);
const checkSchema = z
  .strictObject(
    {
      ...named,
      absent: yes('Requires that the key has no value.'),
      present: yes('Requires that the key has a value.'),
      revision: revision.optional(),
      value: bytesSchema.optional(),
      atLeast: signed('Requires that a counter is at least this number. A missing counter counts as zero.'),
      atMost: signed('Requires that a counter is at most this number. A missing counter counts as zero.'),
      path,
    },
    'must be an object such as {"key": "ann", "atLeast": 30}',
  )
  .openapi('Check', {
    description: 'It has exactly one of `absent`, `present`, `revision`, `value`, `atLeast` and `atMost`.',
  });
const writeSchema = z
  .strictObject(
    {
      ...named,
      put: bytesSchema.optional(),
      contentType: wellFormedText.optional(),
      ttl: ttl(
        'Expires the value after this long, such as `30s`. With `add`, it applies only to a new counter.',
      ),
      delete: yes('Deletes the key.'),
      add: signed('Adds to a counter. A negative number subtracts.'),
      path,
    },
    'must be an object such as {"key": "ann", "add": 30}',
  )
  .openapi('Write', { description: 'It has exactly one of `put`, `delete` and `add`.' });

const list = <Item extends z.ZodType>(item: Item) =>
  z.array(item, 'must be an array').optional().openapi({ maxItems: itemsMax });

export const transactionSchema = z
  .strictObject({
    checks: list(checkSchema),
    writes: list(writeSchema),
    lease: leaseSchema.optional(),
    get: list(z.union([bytesSchema, keySchema])),
  })
  .openapi('Transaction', {
    description: 'Either `checks` and `writes` with an optional `lease`, or only `get`.',
    example: { writes: [{ key: 'ann', add: 30 }] },
  });

/** Items are validated one at a time, so that a huge list fails quickly and a misspelled member gets a suggestion. */
const outlineSchema = z.strictObject(
  {
    checks: list(z.unknown()),
    writes: list(z.unknown()),
    lease: z.unknown().optional(),
    get: list(z.unknown()),
  },
  'must be an object with "checks" and "writes", or with "get"',
);

/** `source` is the text that `json` was parsed from. Throws an OperationError that names the invalid member. */
export function transactionOf(bucket: string, json: unknown, source: Buffer): JsonTransaction {
  // A second "checks" member would replace the first, and the writes would be applied without those checks.
  const [duplicate] = duplicatesIn(source);
  if (duplicate !== undefined) throw invalid('transaction', duplicateProblem(duplicate));
  const outline = validate(outlineSchema, json, ['transaction']);
  const each = <Item>(
    name: 'checks' | 'writes' | 'get',
    parse: (bucket: string, item: unknown, at: string) => Item,
  ): Item[] => {
    const items = outline[name] ?? [];
    if (items.length > itemsMax) throw invalid(name, `has ${items.length} items; the limit is ${itemsMax}`);
    return items.map((item, index) => parse(bucket, item, `${name}[${index}]`));
  };
  const [checks, mutations, keys] = [
    each('checks', checkOf),
    each('writes', mutationOf),
    each('get', readKeyOf),
  ];
  if (checks.length + mutations.length + keys.length === 0)
    throw invalid('transaction', 'is empty; add an item to "checks", "writes" or "get"');
  const lease = outline.lease === undefined ? undefined : leaseOf(bucket, outline.lease);
  if (keys.length === 0) return { kind: 'write', request: { checks, mutations, lease } };
  if (checks.length + mutations.length > 0 || lease !== undefined)
    throw exclusive('get', 'checks, writes or a lease');
  return { kind: 'read', keys };
}

/** A count is a string, because it has 64 bits. */
export function countsJson({ counts }: TransactResponse): { write: number; path: string[]; count: string }[] {
  return counts.map(({ mutation, path, value }) => ({ write: mutation, path, count: value }));
}

/** Explains why a transaction was not applied. */
export function notAppliedOf({ failedCheck }: TransactResponse): { field: string; message: string } {
  const field = failedCheck === undefined ? 'lease' : `checks[${failedCheck}]`;
  const cause = failedCheck === undefined ? 'the lease has ended' : `${field} failed`;
  return { field, message: `${cause}, so nothing was written` };
}

/** Replaces the RPC's field path at the start of a text with the name of the JSON item. */
export function withJsonNames(text: string): string {
  return text
    .replace(/^[\w.[\]]*\.bucket\b/, 'bucket')
    .replace(/^mutations(\[\d+\])(?:\.\w+)?/, 'writes$1')
    .replace(/^keys(?=$|[[:])/, 'get');
}

/** `place` is a bucket, or `bucket/group` with the group of the keys that name none. */
function keyOf(place: string, { key, group: own }: z.output<typeof keySchema>): Key {
  const { bucket, group: shared } = splitBucketGroup(place);
  const group = own ?? shared;
  if (group === undefined) return { bucket, key: bytesOfJson(key) };
  return { bucket, key: noBytes, group: bytesOfJson(group), groupKey: bytesOfJson(key) };
}

function readKeyOf(bucket: string, json: unknown, at: string): Key {
  const isNamed = typeof json === 'object' && json !== null && 'key' in json;
  return keyOf(
    bucket,
    isNamed ? validate(keySchema, json, [at]) : { key: validate(bytesSchema, json, [at]) },
  );
}

function leaseOf(bucket: string, json: unknown): Lease {
  const lease = validate(leaseSchema, json, ['lease']);
  return { key: keyOf(bucket, lease), revision: lease.revision };
}

function checkOf(bucket: string, json: unknown, at: string): Check {
  const check = validate(checkSchema, json, [at]);
  const tests = { absent: [], present: [], revision: [], value: [], atLeast: ['path'], atMost: ['path'] };
  requireOneOf(tests, check, at);
  const key = keyOf(bucket, check);
  const $case = check.atLeast === undefined ? 'atMost' : 'atLeast';
  if (check[$case] === undefined)
    return { key, test: { $case: 'condition', value: { test: testOf(check) } } };
  return { key, test: { $case, value: { path: check.path ?? [], value: String(check[$case]) } } };
}

function testOf({ absent, revision, value }: z.output<typeof checkSchema>): Condition['test'] {
  if (revision !== undefined) return { $case: 'revision', value: revision };
  if (value !== undefined) return { $case: 'data', value: bytesOfJson(value) };
  return { $case: absent ? 'absent' : 'present', value: true };
}

function mutationOf(bucket: string, json: unknown, at: string): Mutation {
  const write = validate(writeSchema, json, [at]);
  requireOneOf({ put: ['contentType', 'ttl'], delete: [], add: ['path', 'ttl'] }, write, at);
  const { put, add, contentType = '', path = [], ttl } = write;
  const key = keyOf(bucket, write);
  if (put !== undefined) {
    const expiry = ttl && ({ $case: 'ttl', value: ttl } as const);
    return Mutation.create({
      op: { $case: 'put', value: { key, value: { data: bytesOfJson(put), contentType }, expiry } },
    });
  }
  if (add === undefined) return Mutation.create({ op: { $case: 'delete', value: { key } } });
  const change = { $case: 'count', value: String(add) } as const;
  return Mutation.create({ op: { $case: 'update', value: { key, changes: [{ path, change }], ttl } } });
}

/** Requires that an item has exactly one of the actions, and only the options that are listed for that action. */
function requireOneOf(actions: Readonly<Record<string, readonly string[]>>, item: object, at: string): void {
  const members = Object.keys(item).filter((name) => !(name in named));
  const action = members.find((name) => name in actions);
  if (action === undefined) throw invalid(at, `must have one of ${Object.keys(actions).join(', ')}`);
  const extra = members.find((name) => name !== action && !actions[action]?.includes(name));
  if (extra !== undefined) throw exclusive(`${at}.${extra}`, action);
}
