/** Checks the rule by which the index entries of several replicas decide whether a key exists (docs/internals/scans.md). */

import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { isLive, mergeRecords } from '../../src/core/causality/record.ts';
import { encodeRecord } from '../../src/core/causality/record-codec.ts';
import { indexEntryOf } from '../../src/storage/core/index-entry.ts';
import { anyHistory } from '../support/record-history.ts';

/** The generated values expire at 40, 50 or 60. */
const times = [0, 45, 55, 65];

test.each([false, true])('entries that agree predict the merge of their records (retries: %s)', (retries) => {
  fc.assert(
    fc.property(anyHistory(retries, true), ({ policy, records }) => {
      const entries = records.map((record) => ({ record, ...indexEntryOf(encodeRecord(record, crc32)) }));
      const simple = entries.filter(({ kind }) => kind !== 'other');
      for (const a of simple)
        for (const b of simple) {
          const { versions } = mergeRecords(a.record, b.record, policy);
          for (const now of times) {
            const [one, other] = [a, b].map(
              ({ kind, expiresAt }) => kind === 'value' && (expiresAt === 0 || expiresAt > now),
            );
            if (one === other && versions.some((version) => isLive(version, now)) !== one)
              expect.fail(`both entries say ${one} at ${now}: ${JSON.stringify([a, b])}`);
          }
        }
    }),
    { numRuns: 300 },
  );
});
