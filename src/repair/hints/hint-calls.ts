/** What peers ask of this node's hints: to stand in for a home that they cannot reach. */

import { MalformedError } from '../../core/binary.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import type { HintOutcome } from '../../core/repair/hint.ts';
import { crc32 } from '../../env/crc32.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';
import type { HintKeeper } from './hint-keeper.ts';

export interface HintCallsDependencies {
  readonly self: NodeId;
  readonly keeper: Pick<HintKeeper, 'fallbackNode'>;
  readonly buckets: ReadonlyMap<string, Bucket>;
  readonly isMember: (node: NodeId) => boolean;
}

/** The handler of `keepHint`. */
export function hintCalls(dependencies: HintCallsDependencies): Pick<PeerCallHandlers, 'keepHint'> {
  const { self, keeper, buckets, isMember } = dependencies;
  const keep = async (
    name: string,
    recordKey: Uint8Array,
    record: Uint8Array,
    targetMark: number,
  ): Promise<HintOutcome> => {
    const target = nodeId(name);
    if (target === self) throw new MalformedError('a node does not stand in for itself');
    if (!isMember(target)) throw new MalformedError(`no member ${JSON.stringify(name)}`);
    const bucket = buckets.get(bucketNameOf(recordKey));
    if (bucket === undefined) throw new MalformedError('a record key of no bucket of this cluster');
    // A record that cannot be decoded would wait here until its target refused it.
    decodeRecord(record, crc32);
    return await keeper.fallbackNode(target, { recordKey, bucket }, record, targetMark);
  };
  return {
    keepHint: ({ target, key, record, targetMark }) =>
      keep(target, key, record, targetMark).then(
        ({ kind }): ReplyBody => ({ $case: 'hintKept', value: { stored: kind === 'stored' } }),
      ),
  };
}
