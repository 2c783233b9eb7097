/**
 * Checks that the read core keeps its guarantees for any order of responses, failures and repairs.
 *
 * @module-tag slow
 */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ReadCore } from '../../src/coordinator/core/read-core.ts';
import type { ReadStep } from '../../src/coordinator/core/read-options.ts';
import { joinClocks, type VectorClock } from '../../src/core/causality/clocks.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';
import { quorumOf, type ResponseGroup, restoreGroupsOf } from '../../src/core/consistency-level.ts';
import { type NodeId, nodeId, replicaId } from '../../src/core/identity.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';

/** The reference model of a record: a bit set of writes, each from its own actor. 0 means no record. */
type Writes = number;

function recordOf(writes: Writes): VersionedRecord | undefined {
  if (writes === 0) return undefined;
  let clock: VectorClock = [];
  const versions = [];
  for (let bit = 0; bit < 8; bit++) {
    if ((writes & (1 << bit)) === 0) continue;
    const dot = { replica: replicaId(bit + 1), epoch: 1, counter: 1 };
    clock = joinClocks(clock, [dot]);
    const value = new Uint8Array();
    versions.push({ dot, clock: [], value, writtenAt: 1, expiresAt: undefined, requestId: undefined });
  }
  return { clock, versions };
}

function writesOf(record: VersionedRecord | undefined): Writes {
  let writes = 0;
  for (const { dot } of record?.versions ?? []) writes |= 1 << (dot.replica - 1);
  return writes;
}

const digestOf = (writes: Writes): string => (writes === 0 ? '' : `d${writes}`);

interface Replica {
  readonly node: NodeId;
  writes: Writes;
  corrupt: boolean;
}

interface InFlight {
  readonly kind: 'record' | 'digest' | 'repair';
  readonly replica: Replica;
  readonly writes: Writes;
}

interface Run {
  readonly random: SeededRandom;
  readonly replicas: readonly Replica[];
  readonly failPercent: number;
  readonly writePercent: number;
}

type Outcome = { readonly kind: 'answer'; readonly writes: Writes } | { readonly kind: 'unmet' };

/** Runs one read to completion and checks every step. */
function read(run: Run, groups: readonly ResponseGroup[], blockingRepair: boolean): Outcome {
  const { random, replicas, failPercent, writePercent } = run;
  const core = new ReadCore({
    candidates: replicas.map(({ node }) => node),
    groups,
    blockingRepair,
    minContext: undefined,
    policy: 'siblings',
    digestOf: (record) => digestOf(writesOf(record)),
    restoreFrom: restoreGroupsOf(groups.map(({ nodes }) => nodes)),
  });
  const inFlight: InFlight[] = [];
  const responded = new Set<NodeId>();
  const asked = new Set<NodeId>();
  const find = (node: NodeId): Replica => {
    const replica = replicas.find((candidate) => candidate.node === node);
    if (replica === undefined) throw new Error(`${node} is not a candidate`);
    return replica;
  };
  const execute = (step: ReadStep): void => {
    if (step.kind === 'ask') {
      for (const node of [...step.records, ...step.digests]) {
        asked.add(node);
        const kind = step.records.includes(node) ? 'record' : 'digest';
        inFlight.push({ kind, replica: find(node), writes: 0 });
      }
    } else if (step.kind === 'repair') {
      for (const node of step.nodes) {
        expect(asked.has(node)).toBe(true);
        inFlight.push({ kind: 'repair', replica: find(node), writes: writesOf(step.record) });
      }
    }
  };

  for (let events = 0; ; events++) {
    if (events > 300) throw new Error('the read did not finish');
    for (;;) {
      const step = core.step();
      execute(step);
      if (step.kind === 'answer') {
        for (const { nodes, responses } of groups) {
          expect(nodes.filter((node) => responded.has(node)).length).toBeGreaterThanOrEqual(responses);
        }
        const writes = writesOf(step.record);
        if (blockingRepair && writes !== 0) {
          for (const { nodes, responses } of groups) {
            const holders = nodes.filter((node) => {
              const replica = find(node);
              return !replica.corrupt && (replica.writes & writes) === writes;
            });
            expect(holders.length).toBeGreaterThanOrEqual(responses);
          }
        }
        return { kind: 'answer', writes };
      }
      if (step.kind === 'unmet') return { kind: 'unmet' };
      expect(step.kind).not.toBe('context-not-reached');
      if (step.kind !== 'repair') break;
    }
    if (random.percent(15)) execute(core.hedge());
    // A concurrent write reaches one replica.
    const late = random.pick(replicas);
    if (random.percent(writePercent) && !late.corrupt) late.writes |= 1 << random.below(8);
    // An unfinished read must have something in flight, or it would wait forever.
    expect(inFlight.length).toBeGreaterThan(0);
    const [arrived] = inFlight.splice(random.below(inFlight.length), 1) as [InFlight];
    const { kind, replica, writes } = arrived;
    const { node } = replica;
    // Either the request or the response is lost. In the second case, a repair has still been applied.
    const lost = random.percent(failPercent);
    if (kind === 'repair') {
      if (!lost || random.percent(50)) {
        replica.writes |= writes;
        replica.corrupt = false;
      }
      if (lost) core.failed(node, 'timed-out');
      else core.repaired(node);
    } else if (lost) {
      responded.delete(node);
      core.failed(node, 'lost');
    } else if (replica.corrupt) {
      responded.delete(node);
      core.failed(node, 'record-corrupt');
    } else if (kind === 'record') {
      responded.add(node);
      core.responseRecord(node, recordOf(replica.writes), digestOf(replica.writes));
    } else {
      responded.add(node);
      core.responseDigest(node, digestOf(replica.writes));
    }
    // Duplicate and unsolicited responses are ignored.
    if (random.percent(10)) core.responseRecord(nodeId('stranger'), recordOf(255), digestOf(255));
    if (random.percent(10) && !inFlight.some((other) => other.replica === replica)) {
      core.responseDigest(node, 'd255');
      core.failed(node, 'lost');
      core.repaired(node);
    }
  }
}

const shapes = fc.record({
  seed: fc.nat(),
  n: fc.integer({ min: 1, max: 5 }),
  failPercent: fc.constantFrom(0, 10, 30),
  writePercent: fc.constantFrom(0, 10, 30),
  corruptPercent: fc.constantFrom(0, 0, 20),
});

function runOf(shape: {
  seed: number;
  n: number;
  failPercent: number;
  writePercent: number;
  corruptPercent: number;
}): Run {
  const random = new SeededRandom(shape.seed);
  const replicas = Array.from({ length: shape.n }, (_, index) => ({
    node: nodeId(`n${index}`),
    writes: random.percent(30) ? 0 : random.below(256) & random.below(256),
    corrupt: random.percent(shape.corruptPercent),
  }));
  return { random, replicas, failPercent: shape.failPercent, writePercent: shape.writePercent };
}

function groupOf({ replicas }: Run, responses: number): ResponseGroup {
  return { nodes: replicas.map(({ node }) => node), responses };
}

test('a result comes from as many replicas as the level requires, and a quorum holds the result of a quorum read', () => {
  fc.assert(
    fc.property(shapes, fc.nat({ max: 4 }), (shape, extra) => {
      const run = runOf(shape);
      const required = 1 + (extra % shape.n);
      read(run, [groupOf(run, required)], required >= quorumOf(shape.n));
    }),
    { numRuns: 2_000 },
  );
});

test('consecutive quorum reads are monotonic', () => {
  fc.assert(
    fc.property(shapes, (shape) => {
      const run = runOf(shape);
      const quorum = quorumOf(shape.n);
      let seen: Writes = 0;
      for (let reads = 0; reads < 4; reads++) {
        const outcome = read(run, [groupOf(run, quorum)], true);
        if (outcome.kind !== 'answer') continue;
        expect(outcome.writes & seen).toBe(seen);
        seen = outcome.writes;
      }
    }),
    { numRuns: 2_000 },
  );
});

test('a quorum read sees a quorum write, even while records are corrupted and restored', () => {
  fc.assert(
    fc.property(shapes, (shape) => {
      const run = runOf({ ...shape, corruptPercent: 0 });
      const { random, replicas } = run;
      const quorum = quorumOf(shape.n);
      let acknowledged: Writes = 0;
      for (let round = 0; round < 3; round++) {
        // Only one record is corrupt at a time. A replica with a corrupt record neither stores nor acknowledges a write.
        const intact = replicas.filter((replica) => !replica.corrupt);
        const bit = 1 << round;
        if (intact.length >= quorum && !replicas.some((replica) => replica.corrupt)) {
          for (let count = 0; count < quorum; count++) {
            const [replica] = intact.splice(random.below(intact.length), 1) as [Replica];
            replica.writes |= bit;
          }
          acknowledged |= bit;
          const corrupt = random.pick(replicas);
          if (shape.n > 1 && random.percent(50)) {
            corrupt.corrupt = true;
            corrupt.writes = 0;
          }
        }
        const outcome = read(run, [groupOf(run, quorum)], true);
        if (outcome.kind === 'answer') expect(outcome.writes & acknowledged).toBe(acknowledged);
      }
    }),
    { numRuns: 2_000 },
  );
});

test('quorum reads are monotonic as they move from the old replicas to both sets and then to the new replicas', () => {
  fc.assert(
    fc.property(
      shapes,
      fc.integer({ min: 1, max: 31 }),
      fc.integer({ min: 1, max: 31 }),
      (shape, some, others) => {
        const run = runOf({ ...shape, n: 5, corruptPercent: 0 });
        const nodes = run.replicas.map(({ node }) => node);
        const [before, after] = [some, others].map((bits): ResponseGroup => {
          const owners = nodes.filter((_, at) => (bits & (1 << at)) !== 0);
          return { nodes: owners, responses: quorumOf(owners.length) };
        }) as [ResponseGroup, ResponseGroup];
        let seen: Writes = 0;
        for (const groups of [[before], [before, after], [before, after], [after]]) {
          const owners = groups.flatMap((group) => group.nodes);
          const replicas = run.replicas.filter(({ node }) => owners.includes(node));
          const outcome = read({ ...run, replicas }, groups, true);
          // The new replicas take over only after a read or anti-entropy has copied the old replicas' data.
          if (outcome.kind !== 'answer') return;
          expect(outcome.writes & seen).toBe(seen);
          seen = outcome.writes;
        }
      },
    ),
    { numRuns: 2_000 },
  );
});
