/**
 * Checks scans against a naive reference, over three random replicas that fail, return short pages and often lack their hash. A
 * record is a number, and the highest is the newest. Odd numbers are values, and even numbers are tombstones.
 */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { OperationError } from '../../src/core/failure.ts';
import { type NodeId, nodeId } from '../../src/core/identity.ts';
import { isInRange } from '../../src/core/layout/key-range.ts';
import { stableOwnerClass } from '../../src/core/layout/owner-class.ts';
import { unthrottled } from '../../src/core/rate-limit/throttle.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import type { ScanPosition } from '../../src/scan/core/resume-token.ts';
import type { PageRequest, PageResponse } from '../../src/scan/partition-pages.ts';
import type { PartitionScanDependencies } from '../../src/scan/partition-scan.ts';
import { type FoundKeys, scanRange, scanStart } from '../../src/scan/range-scan.ts';
import { partial } from '../support/fakes/partial.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

const partitions = 4;
const primaries = ['n1', 'n2', 'n3'].map(nodeId);
const wholeRange = { from: Uint8Array.of(0), to: Uint8Array.of(200) };

/** Maps each key to its record. A key's last two bits are its partition. */
type Held = ReadonlyMap<number, number>;

const held: fc.Arbitrary<Held> = fc
  .dictionary(fc.nat(60).map(String), fc.integer({ min: 1, max: 4 }), { maxKeys: 50 })
  .map((records) => new Map(Object.entries(records).map(([key, record]) => [Number(key), record])));

function pageOf(records: Held, request: PageRequest, random: SeededRandom): PageResponse {
  if (random.percent(15)) return { kind: 'failed', reason: random.pick(['lost', 'timed-out', 'overloaded']) };
  const own = [...records]
    .filter(([key]) => key % partitions === request.partition)
    .sort(([a], [b]) => (request.range?.reverse === true ? b - a : a - b));
  const hash = random.percent(30) ? undefined : JSON.stringify(own.toSorted());
  const within = own.filter(
    ([key]) => request.range !== undefined && isInRange(request.range, Uint8Array.of(key)),
  );
  const read = within.slice(0, random.between(1, 20));
  const listed = read.filter(([, record]) => record % 2 === 1 || request.withDeleted);
  const page = {
    records: listed.map(([key, record]) => ({
      key: Uint8Array.of(key),
      digest: request.content === 'digests' ? String(record) : '',
      isLive: record % 2 === 1,
      record: request.content === 'records' ? Uint8Array.of(record) : undefined,
    })),
    through: read.length < within.length ? Uint8Array.of(read.at(-1)?.[0] ?? 0) : undefined,
    hash,
  };
  return { kind: 'page', page };
}

test('a scan returns majority-held values once and in order despite interruptions, and never majority-deleted keys', async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.tuple(held, held, held),
      fc.record({ isLevel: fc.boolean(), records: fc.boolean(), reverse: fc.boolean() }),
      fc.nat(),
      async (all, { isLevel: isInSync, records, reverse }, seed) => {
        const range = { ...wholeRange, reverse };
        const random = new SeededRandom(seed);
        const replicas = new Map(
          primaries.map((replica, at) => [replica, isInSync ? all[0] : (all[at] as Held)]),
        );
        const env = { ...systemEnv(), timers: { ...systemEnv().timers, after: soon } };
        const dependencies: PartitionScanDependencies = {
          env,
          clientOf: (node) => ({
            read: async (request) => pageOf(replicas.get(node) as Held, request, random),
          }),
          nearest: (nodes) => [...nodes].sort(() => random.between(0, 2) - 1),
          layout: partial({ reached: () => Promise.resolve() }),
          throttle: unthrottled,
        };
        const newest = (key: number, nodes: readonly NodeId[] = primaries): number =>
          Math.max(...nodes.map((node) => replicas.get(node)?.get(key) ?? 0));
        const found: [partition: number, key: number, record: number | undefined][] = [];
        let from: ScanPosition | undefined = scanStart;
        while (from !== undefined) {
          const scan: AsyncGenerator<FoundKeys<number>> = scanRange<number>(
            dependencies,
            {
              ownersOf: () => ({
                ownerClass: stableOwnerClass(3),
                groups: [{ nodes: primaries, responses: 2 }],
                mapVersion: 1,
              }),
              range,
              from,
              records,
              withDeleted: false,
              read: async ([key]) => {
                const record = newest(key as number);
                return record % 2 === 1 ? record : undefined;
              },
            },
            partitions,
          );
          try {
            for await (const part of scan) {
              for (const key of part.found) {
                const record = key.kind === 'read' ? key.read : key.record?.[0];
                found.push([part.partition as number, key.recordKey[0] as number, record]);
              }
              from = part.next;
              // Interrupt the scan, and resume after this part.
              if (random.percent(20)) break;
            }
          } catch (error) {
            // Repeated replica failures also interrupt the scan.
            if (!(error instanceof OperationError)) throw error;
          }
        }
        const keys = found.map(([, key]) => key);
        expect(new Set(keys).size).toBe(keys.length);
        const sorted = found.toSorted(([p, a], [q, b]) => p - q || (reverse ? b - a : a - b));
        expect(found).toEqual(sorted);
        for (let key = 0; key <= 60; key++) {
          const record = newest(key);
          const holders = primaries.filter((node) => replicas.get(node)?.get(key) === record).length;
          if (holders < 2) continue;
          const row = found.find((each) => each[1] === key);
          if (record % 2 === 0) expect(row).toBeUndefined();
          else
            expect(row).toEqual([
              key % partitions,
              key,
              records || row?.[2] !== undefined ? record : undefined,
            ]);
        }
      },
    ),
    { numRuns: 300 },
  );
});

function soon(_ms: number, task: () => void): { cancel(): void } {
  const timer = setImmediate(task);
  return { cancel: () => clearImmediate(timer) };
}
