/** The arguments that name a point in the past, for the commands that read or restore an earlier state. */

import { InvalidArgumentError } from 'commander';
import { clusterTimeMs } from '../backup/cluster-time.ts';
import type { Timestamp } from '../gen/google/protobuf/timestamp.ts';
import type { HistoryPoint } from '../gen/kindred/v1/history.ts';
import { microsOfTimeText, timestampOf } from '../grpc-server/protobuf-time.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { parseDurationMs } from '../toolkit/output/duration-text.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

type PastTime =
  | { readonly kind: 'time'; readonly micros: number }
  | { readonly kind: 'age'; readonly ms: number };

const forms =
  'a time with a time zone, such as 2027-03-02T09:00Z or 2027-03-02T10:00:30+01:00, or an age, such as 10m';

function pastTimeOf(text: string, option: string): PastTime | undefined {
  if (/^\d[\d.a-z]*[smhd]$/.test(text)) return { kind: 'age', ms: parseDurationMs(text, option) };
  const micros = microsOfTimeText(text);
  return micros === undefined ? undefined : { kind: 'time', micros };
}

/** Returns Unix milliseconds. An age counts from this machine's time, because a backup can be read without a cluster. */
export function parseBackupTime(text: string): number {
  try {
    const time = pastTimeOf(text, '--at');
    if (time !== undefined)
      return time.kind === 'age' ? Date.now() - time.ms : Math.floor(time.micros / 1000);
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
  }
  throw new InvalidArgumentError(`It must be ${forms}.`);
}

/** An age counts from the cluster's time, which dates the writes. Throws UsageError and CallFailure. */
export async function clusterTimeOf(client: ClusterClient, text: string, option: string): Promise<Timestamp> {
  const time = pastTimeOf(text, option);
  if (time === undefined) throw new UsageError(`${option} is "${text}", but must be ${forms}`);
  return timestampOf(time.kind === 'time' ? time.micros : ((await clusterTimeMs(client)) - time.ms) * 1000);
}

/** Like {@link clusterTimeOf}, but also accepts a version. */
export async function historyPointOf(
  client: ClusterClient,
  text: string,
  option: string,
): Promise<HistoryPoint> {
  if (/^(\d+|[0-9a-f]{14}(:\d+){2})$/.test(text)) return { point: { $case: 'version', value: text } };
  if (pastTimeOf(text, option) === undefined)
    throw new UsageError(`${option} is "${text}", but must be a version from "kindred history", ${forms}`);
  return { point: { $case: 'time', value: await clusterTimeOf(client, text, option) } };
}
