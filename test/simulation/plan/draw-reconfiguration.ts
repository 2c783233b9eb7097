/** Generates the membership changes of a seed and the faults that accompany them. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { type CommonFault, drawTimed, numbered, type Timed } from './draw-faults.ts';
import type { FaultPlan, OperatorAct, PlanProfile, ReconfigurationPlan, SeedPlan } from './seed-plan.ts';

const aimStream = 0x1_0000_0000 * 0x616d;

export type ReconfigurationProfile = Extract<PlanProfile, 'grow' | 'shrink' | 'replace' | 'churn' | 'copies'>;

export const reconfigurationProfiles: readonly ReconfigurationProfile[] = [
  'grow',
  'shrink',
  'replace',
  'churn',
  'copies',
];

export interface DrawnReconfiguration {
  readonly nodes: readonly string[];
  readonly reconfiguration: ReconfigurationPlan;
  readonly faults: readonly FaultPlan[];
}

export function isReconfiguration(profile: PlanProfile): profile is ReconfigurationProfile {
  return (reconfigurationProfiles as readonly PlanProfile[]).includes(profile);
}

export function drawReconfiguration(
  random: SeededRandom,
  profile: ReconfigurationProfile,
  spanMs: number,
): DrawnReconfiguration {
  const draw = new ReconfigurationDraw(random, spanMs);
  switch (profile) {
    case 'grow':
      return draw.grow();
    case 'shrink':
      return draw.shrink();
    case 'replace':
      return draw.replace();
    case 'churn':
      return draw.churn();
    case 'copies':
      return draw.copies();
  }
}

/**
 * Targets faults at membership changes. A map changes within milliseconds, which random faults would miss, so many faults wait for
 * the next map. Wipes and machine losses don't, because operators must know about them. Writes that only one node syncs are also
 * favored, because they are easily lost.
 */
export function duringChanges(plan: SeedPlan): SeedPlan {
  const random = new SeededRandom(plan.seed + aimStream);
  const aimedPercent = random.pick([0, 50, 90]);
  const faults = plan.faults.map((fault) => {
    const afterMapMs = random.between(0, random.pick([5, 30, 300, 1_000]));
    const isAimed = random.percent(aimedPercent) && fault.kind !== 'loss' && fault.kind !== 'wipe';
    return isAimed ? { ...fault, afterMapMs } : fault;
  });
  if (random.percent(60)) return { ...plan, faults };
  return { ...plan, faults, clients: plan.clients.map((client) => ({ ...client, syncOnePercent: 90 })) };
}

/** All faults that destroy no synced data. */
export const usualFaults: readonly CommonFault[] = [
  'crash',
  'crash',
  'restart',
  'suspend',
  'partition',
  'partition',
  'cut',
  'half-open',
  'slow-link',
  'slow-disk',
  'slow-process',
  'disk-error',
  'client-cut',
  'clock-jump',
];

class ReconfigurationDraw {
  readonly #random: SeededRandom;
  readonly #spanMs: number;

  constructor(random: SeededRandom, spanMs: number) {
    this.#random = random;
    this.#spanMs = spanMs;
  }

  grow(): DrawnReconfiguration {
    const random = this.#random;
    const nodes = nodesOf(random.between(5, 6));
    const joining = nodes.slice(random.between(3, 4));
    const acts = this.#oneByOne(joining.map((node) => ({ kind: 'add', node })));
    return this.#drawn(nodes, joining, [acts], this.#faults(nodes));
  }

  shrink(): DrawnReconfiguration {
    const random = this.#random;
    const nodes = nodesOf(random.between(5, 6));
    const leaving = this.#shuffled(nodes).slice(0, random.between(1, nodes.length - 3));
    const acts = this.#oneByOne(leaving.map((node) => ({ kind: 'remove', node })));
    return this.#drawn(nodes, [], [acts], this.#faults(nodes));
  }

  /** Loses a machine or its disk before or during a replacement. No other machine loses power. */
  replace(): DrawnReconfiguration {
    const random = this.#random;
    const nodes = nodesOf(random.between(5, 7));
    const joining = nodes.slice(-random.between(1, 2));
    const members = this.#shuffled(nodes.filter((node) => !joining.includes(node)));
    const [victim = '', other = ''] = members;
    const [spare = '', second] = joining;
    const lostMs = random.between(1_500, Math.floor(this.#spanMs / 2));
    const faults = this.#faults(nodes, [victim]);
    const acts: OperatorAct[] = [];
    if (random.percent(60)) {
      const atMs = lostMs + random.between(200, 5_000);
      if (second !== undefined)
        acts.push({ kind: 'add', node: second, atMs: random.between(500, 4_000), timeoutMs: 3_000 });
      acts.push({ kind: 'replace', node: victim, by: spare, lost: true, atMs });
      return this.#drawn(nodes, joining, [acts], [...faults, { atMs: lostMs, kind: 'loss', node: victim }]);
    }
    const node = random.percent(50) ? victim : other;
    const atMs = Math.max(500, lostMs - random.between(-1_000, 4_000));
    acts.push({ kind: 'replace', node, by: spare, lost: false, atMs });
    if (second !== undefined) acts.push({ kind: 'replace', node: spare, by: second, lost: false, atMs });
    const forgetful = random.percent(70) ? victim : spare;
    const wiped: Timed = { atMs: lostMs, kind: 'wipe', node: forgetful, downMs: random.between(10, 2_000) };
    return this.#drawn(nodes, joining, [acts], [...this.#faults(nodes, [forgetful]), wiped]);
  }

  /** Uses two operators who don't coordinate. */
  churn(): DrawnReconfiguration {
    const random = this.#random;
    const nodes = nodesOf(random.between(5, 7));
    const joining = nodes.slice(-random.between(1, 2));
    const first = this.#changes(nodes);
    const second = random.percent(60) ? this.#interference() : this.#changes(nodes);
    return this.#drawn(nodes, joining, [first, second], this.#faults(nodes));
  }

  /**
   * One operator changes replication factors and finally restores them, because the checkers use the final value. A second operator
   * changes the members or aborts the first one's changes.
   */
  copies(): DrawnReconfiguration {
    const random = this.#random;
    const nodes = nodesOf(random.between(5, 7));
    const joining = nodes.slice(-random.between(1, 2));
    // One bucket keeps three replicas, so there are always at least three members.
    const buckets = random.pick([['default'], ['default', 'lww'], ['default', 'short-lived']]);
    const changes = this.#times(random.between(2, 6)).map((atMs): OperatorAct => {
      const timeoutMs = random.between(500, random.pick([6_000, 15_000]));
      return { kind: 'copies', atMs, timeoutMs, bucket: random.pick(buckets), copies: random.between(1, 5) };
    });
    const back = buckets.map(
      (bucket): OperatorAct => ({ kind: 'copies', atMs: this.#spanMs, bucket, copies: 3 }),
    );
    const others = [[], this.#interference(), this.#changes(nodes)];
    return this.#drawn(nodes, joining, [[...changes, ...back], random.pick(others)], this.#faults(nodes));
  }

  #changes(nodes: readonly string[]): readonly OperatorAct[] {
    const random = this.#random;
    return this.#times(random.between(4, 12)).map((atMs): OperatorAct => {
      const node = random.pick(nodes);
      const when = { atMs, timeoutMs: random.between(500, random.pick([2_000, 6_000, 15_000])) };
      const kind = random.pick(['add', 'add', 'remove', 'remove', 'replace', 'weight'] as const);
      if (kind === 'weight') return { ...when, kind, node, weight: random.pick([0.5, 1, 2, 4]) };
      if (kind !== 'replace') return { ...when, kind, node };
      return { ...when, kind, node, by: random.pick(nodes.filter((other) => other !== node)), lost: false };
    });
  }

  #interference(): readonly OperatorAct[] {
    const random = this.#random;
    return this.#times(random.between(3, 10)).map((atMs, index): OperatorAct => {
      const when = { atMs, timeoutMs: random.between(500, 4_000) };
      return random.percent(75)
        ? { ...when, kind: 'abort' }
        : { ...when, kind: 'create-bucket', name: `b${index}` };
    });
  }

  #oneByOne(
    changes: readonly { readonly kind: 'add' | 'remove'; readonly node: string }[],
  ): readonly OperatorAct[] {
    const firstMs = this.#random.between(200, 3_000);
    return changes.map((change): OperatorAct => ({ ...change, atMs: firstMs }));
  }

  #times(count: number): readonly number[] {
    const random = this.#random;
    return Array.from({ length: count }, () => random.between(300, this.#spanMs)).sort((a, b) => a - b);
  }

  /** `powerOf` lists the only machines that may lose power. */
  #faults(nodes: readonly string[], powerOf?: readonly string[]): readonly Timed[] {
    const random = this.#random;
    const count = random.pick([1, 4, 8, 14]);
    const kinds = random.percent(50)
      ? usualFaults
      : Array.from({ length: 3 }, () => random.pick(usualFaults));
    return drawTimed(random, {
      nodes,
      spanMs: this.#spanMs,
      buffers: false,
      only: { kinds, count, powerOf },
    });
  }

  #drawn(
    nodes: readonly string[],
    joining: readonly string[],
    acts: readonly (readonly OperatorAct[])[],
    faults: readonly Timed[],
  ): DrawnReconfiguration {
    const operators = acts.map((some, index) => ({ name: `operator ${index + 1}`, acts: some }));
    return { nodes, reconfiguration: { joining, operators }, faults: numbered(faults) };
  }

  #shuffled(nodes: readonly string[]): readonly string[] {
    const left = [...nodes];
    return nodes.map(() => left.splice(this.#random.below(left.length), 1)[0] as string);
  }
}

function nodesOf(count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => `n${index + 1}`);
}
