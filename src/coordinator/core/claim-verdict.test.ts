// @module-tag gate

/**
 * A model of several attempts at one update, with the production table and verdict. Messages are delayed and lost, and processes crash.
 * A crash loses the claims and an unsynced version, but the messages that the process has sent can still arrive.
 */

import { expect, test } from 'vitest';
import { quorumOf } from '../../core/consistency-level.ts';
import { type NodeId, nodeId, type PartitionId } from '../../core/identity.ts';
import { ClaimTable, type Grant, worstOf } from './claim-table.ts';
import { majorityOf, verdictOf } from './claim-verdict.ts';

const partition = 0 as PartitionId;
const tag = 1;
const flaws = ['ignores gaps', 'hears ended processes', 'copies no claims'] as const;

interface Process {
  readonly table: ClaimTable;
  readonly versions: Set<number>;
  /** A version that is queued for the disk. */
  pending?: number | undefined;
  copiesAwaited: number;
}

function newProcess(versions: Set<number>, copiesAwaited: number): Process {
  const start = { tags: [], gaps: copiesAwaited > 0 ? [partition] : [] };
  const table = new ClaimTable(() => 0, start, { partitions: 1, windowMs: 1, claimsMax: 100 });
  return { table, versions, copiesAwaited };
}

/** Returns the number of versions that the update ends up with. */
function run(seed: number, size: number, flaw?: (typeof flaws)[number]): number {
  let state = seed * 7919;
  const random = (count: number): number => {
    state = (state * 48271) % 2147483647;
    return Math.floor((state / 2147483647) * count);
  };
  const nodes = Array.from({ length: size }, (_, at) => nodeId(`n${at}`));
  const processes = new Map(nodes.map((node) => [node, newProcess(new Set(), 0)]));
  const of = (node: NodeId): Process => processes.get(node) as Process;
  const steps: { readonly run: () => void; readonly writes?: readonly [NodeId, Process, NodeId] }[] = [];
  const at = (node: NodeId, action: (process: Process) => void, writes?: [NodeId, Process, NodeId]): void => {
    const process = of(node);
    steps.push({ run: () => of(node) === process && action(process), ...(writes && { writes }) });
  };

  const grant = (node: NodeId, number: number, isOwn: boolean, isFenced: boolean): Grant => {
    const { table, versions, pending } = of(node);
    if (versions.size > 0 || pending !== undefined) return 'found';
    const isStored = () => versions.size > 0;
    const claimed = table.claim({ number, tag, isOwn, isStored });
    const isHeard = steps.some(({ writes }) => writes?.[2] === node && writes[1] !== of(writes[0]));
    if (isFenced && isHeard && flaw !== 'hears ended processes') return 'held';
    return table.hasGap(partition) && flaw !== 'ignores gaps' ? worstOf(claimed, 'doubtful') : claimed;
  };

  const attempt = (self: NodeId, number: number): void => {
    const own = of(self);
    const others = nodes.filter((node) => node !== self);
    const demand = { self, quorums: [majorityOf(nodes)], owners: [nodes], everyone: nodes, isRetry: true };
    const toSelf = (action: () => void): void => void steps.push({ run: () => of(self) === own && action() });
    let current: Map<NodeId, Grant> | undefined;
    const release = (end: 'abandon' | 'complete'): void => {
      own.table.abandon(number);
      for (const node of others) at(node, ({ table }) => table[end](number));
    };
    const write = (): void => {
      let acks = 0;
      const acknowledge = (): void => toSelf(() => ++acks === quorumOf(size) && release('complete'));
      own.pending = number;
      toSelf(() => own.versions.add(number) && acknowledge());
      for (const node of others)
        at(node, ({ versions }) => versions.add(number) && acknowledge(), [self, own, node]);
    };
    const ask = (isFenced: boolean): void => {
      const responses = new Map([[self, grant(self, number, true, isFenced)]]);
      current = responses;
      const asked = others.map(of);
      for (const node of others)
        at(node, () => {
          // A replica compares its streams with the processes that the attempt has named.
          const isStale = isFenced && others.some((other, index) => of(other) !== asked[index]);
          const response = grant(node, number, false, isFenced && !isStale);
          toSelf(() => {
            if (current !== responses) return;
            const verdict = verdictOf(demand, responses.set(node, response), isFenced);
            if (verdict === 'open') return;
            current = undefined;
            if (verdict === 'won' && own.versions.size === 0 && own.pending === undefined) write();
            else release('abandon');
          });
        });
      if (!isFenced) toSelf(() => current === responses && ask(true));
    };
    ask(false);
  };

  const crash = (node: NodeId): void => {
    const process = newProcess(of(node).versions, size - 1);
    processes.set(node, process);
    for (const other of nodes.filter((each) => each !== node))
      at(other, ({ table }) => {
        const { tags, gaps } = table.copy();
        steps.push({
          run: () => {
            if (flaw !== 'copies no claims') process.table.adopt(tags);
            if (gaps.length === 0 && --process.copiesAwaited === 0) process.table.closeGap(partition);
          },
        });
      });
  };

  const anyNode = (): NodeId => nodes[random(size)] as NodeId;
  const lossPercent = random(3) * 10;
  for (let attempts = 0, crashes = 0; attempts < 5 || steps.length > 0; ) {
    if (attempts < 5 && (steps.length === 0 || random(12) === 0)) attempt(anyNode(), ++attempts);
    else if (crashes < 4 && random(14) === 0 && ++crashes) crash(anyNode());
    else {
      const index = random(steps.length);
      // Writes are the slowest messages, or few would outlive their process.
      if (steps[index]?.writes && random(8) > 0) continue;
      const [step] = steps.splice(index, 1);
      if (random(100) >= lossPercent) step?.run();
    }
  }
  return new Set(nodes.flatMap((node) => [...of(node).versions])).size;
}

const seeds = Array.from({ length: 10_000 }, (_, seed) => seed + 1);

test.for([3, 5])('an update on %i replicas gets at most one dot, and usually gets one', (size) => {
  const counts = seeds.map((seed) => run(seed, size));
  expect(seeds.filter((_, at) => (counts[at] as number) > 1)).toEqual([]);
  expect(counts.filter((count) => count === 1).length).toBeGreaterThan(seeds.length / 2);
});

test.for(flaws)('an update can count twice if a replica %s', (flaw) => {
  expect(seeds.some((seed) => run(seed, 3, flaw) > 1 || run(seed, 5, flaw) > 1)).toBe(true);
});
