/** Scans the whole default bucket at QUORUM. If the scan is interrupted, it resumes through the next node. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { GetResponse, ScanRequest_Content } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';

export interface EndedScan {
  /** The number of interruptions. */
  readonly interruptedCallEnd: number;
  readonly seconds: number;
}

export interface ScanListener {
  readonly onRow: (name: string, result: GetResponse | undefined) => void;
  readonly onMessage?: (() => void) | undefined;
}

const streamMsMax = 60_000;
const retryMs = 100;
const attemptsMax = 200;

export async function scanBucket(
  through: readonly RealNode[],
  content: ScanRequest_Content,
  { onRow, onMessage }: ScanListener,
): Promise<EndedScan> {
  const startedMs = performance.now();
  const strength = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM } as const;
  let resumeToken: Uint8Array = new Uint8Array(0);
  let why: unknown;
  for (let interruptedCallEnd = 0; interruptedCallEnd < attemptsMax; interruptedCallEnd++) {
    const node = through[interruptedCallEnd % through.length] as RealNode;
    const request = { range: { bucket: '' }, content, options: { strength }, resumeToken };
    try {
      for await (const message of node.keyValue.scan(request, { signal: AbortSignal.timeout(streamMsMax) })) {
        for (const { key, result } of message.rows)
          onRow(Buffer.from(key?.key ?? []).toString('latin1'), result);
        ({ resumeToken } = message);
        onMessage?.();
        if (message.done) return { interruptedCallEnd, seconds: (performance.now() - startedMs) / 1000 };
      }
    } catch (error) {
      why = error;
    }
    await sleep(retryMs);
  }
  throw new Error(`a scan was interrupted ${attemptsMax} times`, { cause: why });
}
