/** The history of keys, and reverts. */

import type { Client } from '../src/index.ts';
import { base64, bytes, type Json, point } from './json.ts';

export async function history(
  client: Client,
  { bucket, key, limit, at }: Json,
  signal: AbortSignal,
): Promise<Json> {
  const { entries, reaches, cut } = await client.history(bucket, bytes(key), {
    limit,
    at: point(at),
    signal,
  });
  return {
    entries: entries.map(({ version, writtenAt, author, isCurrent, value }) => ({
      version,
      writtenAtMs: String(writtenAt.getTime()),
      author,
      current: isCurrent,
      ...(value === undefined ? { deleted: true } : { data: base64(value.data) }),
    })),
    reachesMs: String(reaches?.getTime() ?? 0),
    cut,
  };
}

export async function revert(
  client: Client,
  { bucket, key, to, dryRun }: Json,
  signal: AbortSignal,
): Promise<Json> {
  return { outcome: (await client.revert(bucket, bytes(key), { to: point(to), dryRun, signal })).outcome };
}

export async function revertPrefix(client: Client, request: Json, signal: AbortSignal): Promise<Json> {
  const { bucket, prefix, to, dryRun } = request;
  const result = await client.revertPrefix(bucket, bytes(prefix), { to: point(to) as Date, dryRun, signal });
  return { ...result, skipped: result.skipped.map(({ key, outcome }) => ({ key: base64(key), outcome })) };
}
