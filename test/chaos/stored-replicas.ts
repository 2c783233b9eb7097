/** Reads each replica's state for a key through the API behind `kindred inspect`. */

import { Version } from '../../src/gen/kindred/v1/types.ts';
import type { ClockEntries, ReplicaState } from '../checkers/history.ts';
import type { KeyName } from '../simulation/plan/seed-plan.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { seenVersion } from '../workload/history-recorder.ts';

const timeoutMs = 30_000;

/** Queries all replicas through one node, and returns them in preference order. Throws if a replica doesn't respond. */
export async function storedReplicas(through: RealNode, name: KeyName): Promise<readonly ReplicaState[]> {
  const key = { bucket: name.bucket, key: Buffer.from(name.key, 'utf8') };
  const { replicas } = await through.diagnostics.inspectKey(
    { key, includeData: true },
    { signal: AbortSignal.timeout(timeoutMs) },
  );
  return replicas
    .filter(({ home: replica }) => replica)
    .map(({ nodeId, versions, contextText, damaged: corrupt, error }): ReplicaState => {
      if (error !== undefined) throw new Error(`could not inspect ${nodeId}: ${error.message}`);
      const bytes = versions.map((version) => Buffer.from(Version.encode(version).finish()));
      // No API exposes the raw bytes on disk, so this is an equivalent encoding.
      const record = Buffer.concat([Buffer.from(contextText), ...bytes]).toString('hex');
      return {
        node: nodeId,
        record: corrupt ? 'corrupt' : contextText === '' ? undefined : record,
        // A CRDT value has no dot, so it appears only in `record`.
        versions: versions.filter(({ dot }) => dot !== undefined).map(seenVersion),
        clock: clockOf(contextText),
      };
    });
}

/** Parses a clock's text form. Each entry has a hexadecimal replica ID, an epoch and a counter. */
function clockOf(text: string): ClockEntries {
  return [...text.matchAll(/([0-9a-f]+):(\d+):(\d+)/g)].map(([, replica = '', epoch, counter]) => [
    Number.parseInt(replica, 16),
    Number(epoch),
    Number(counter),
  ]);
}
