/** The parameters and the JSON form of a key's history. */

import { z } from '@hono/zod-openapi';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import type { HistoryEntry, HistoryPoint } from '../../gen/kindred/v1/history.ts';
import { microsOfTimeText, timestampOf } from '../../grpc-server/protobuf-time.ts';
import { versionJson, versionSchema } from './key-json.ts';

const timeProblem = 'must be a time with a time zone, such as 2027-03-02T09:00Z; write a + as %2B';

export function time(description: string): z.ZodType<Timestamp, string> {
  return z
    .string(timeProblem)
    .refine((text) => microsOfTimeText(text) !== undefined, timeProblem)
    .transform((text) => timestampOf(microsOfTimeText(text) as number))
    .openapi({ description });
}

export function point(description: string): z.ZodType<HistoryPoint | undefined, string | undefined> {
  return z
    .string()
    .refine(
      (text) => /^[\da-f:]{1,64}$/.test(text) || microsOfTimeText(text) !== undefined,
      timeProblem.replace('be', 'be a version or'),
    )
    .transform((text): HistoryPoint => {
      const micros = microsOfTimeText(text);
      if (micros === undefined) return { point: { $case: 'version', value: text } };
      return { point: { $case: 'time', value: timestampOf(micros) } };
    })
    .optional()
    .openapi({ description: `${description} It is a time, such as \`2027-03-02T09:00Z\`, or a version.` });
}

type EntryJson = Pick<HistoryEntry, 'version' | 'author' | 'current'> &
  Omit<z.output<typeof versionSchema>, 'crdt'>;

export const entrySchema: z.ZodType<EntryJson> = z
  .object({
    version: z.string().openapi({ description: 'The name of the write.' }),
    author: z.string().openapi({ description: "The writer's identity. It is empty if the writer had none." }),
    current: z.boolean().openapi({ description: 'Whether no later write has replaced this one.' }),
    ...versionSchema.omit({ crdt: true }).shape,
  })
  .openapi('HistoryEntry', { description: 'One write of a key. It has either `value` or `deleted`.' });

export function entryJson(entry: HistoryEntry): EntryJson {
  const { version, author, current } = entry;
  return { version, author, current, ...versionJson(entry) };
}
