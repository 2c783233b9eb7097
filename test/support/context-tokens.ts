/** Context tokens that use the same hash and checksum as a real node. */

import { crc32 } from 'node:zlib';
import { ContextTokens } from '../../src/core/causality/record-codec.ts';
import { digest64 } from '../../src/env/xxhash.ts';

export function contextTokens(clusterId: string): ContextTokens {
  return new ContextTokens(new TextEncoder().encode(clusterId), digest64, crc32);
}
