import type { ExportResponse } from '../../src/gen/kindred/v1/export.ts';

/** Returns the text or the count of each key in the export of a linearizable bucket, after its corrections. */
export function exportedValues(messages: readonly ExportResponse[]): Record<string, string> {
  const values = new Map<string, string>();
  for (const { key, versions } of messages.flatMap(({ records, corrections }) => [
    ...records,
    ...corrections,
  ])) {
    const name = new TextDecoder().decode(key?.key);
    const body = versions[0]?.version?.body;
    if (body?.$case === 'value') values.set(name, new TextDecoder().decode(body.value.data));
    else if (body?.$case === 'merged') values.set(name, String(body.value.count));
    else values.delete(name);
  }
  return Object.fromEntries(values);
}
