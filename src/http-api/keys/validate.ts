import type { z } from '@hono/zod-openapi';
import { nearest } from '../../config/nearest-name.ts';
import { invalid } from '../../core/failure.ts';
import { quoted } from './url-bytes.ts';

/** Parses `input`, or throws an OperationError that describes the first problem. `path` is the location of `input` in the request. */
export function validate<Schema extends z.ZodType>(
  schema: Schema,
  input: unknown,
  path: readonly string[] = [],
): z.output<Schema> {
  const result = schema.safeParse(input);
  if (result.success) return result.data;
  const [issue] = result.error.issues as [z.core.$ZodIssue];
  const field = [...path, ...issue.path].join('.');
  if (issue.code === 'invalid_value')
    throw invalid(field, `must be ${issue.values.length > 1 ? 'one of ' : ''}${issue.values.join(', ')}`);
  if (issue.code !== 'unrecognized_keys' || issue.path.length > 0 || !('shape' in schema))
    throw invalid(field, issue.message);
  const [name = ''] = issue.keys;
  const known = Object.keys(schema.shape as object);
  const suggestion = name.length > 64 ? undefined : nearest(name.toLowerCase(), known);
  const choices = known.length === 0 ? 'remove it' : `use ${known.join(', ')}`;
  const advice = suggestion === undefined ? choices : `did you mean "${suggestion}"?`;
  const [where, kind] = path.length === 0 ? ['query', 'parameter'] : [field, 'member'];
  throw invalid(where, `has an unknown ${kind} ${quoted(name)}; ${advice}`);
}
