/** Injects the faults of a plan at their scheduled times, and heals them at the end. */

import { mapKeyOf } from '../../../src/core/bytes.ts';
import type { MemoryLoss } from '../../checkers/history.ts';
import { EventOwner } from '../kernel/scheduler.ts';
import { type FaultPlan, machineOf, type SeedPlan } from '../plan/seed-plan.ts';
import { Bottleneck } from './bottleneck.ts';
import { type DiskCopy, keyPrefix } from './simulated-disk.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import type { SimulatedProcess } from './simulated-process.ts';
import { eventKind, type World } from './world.ts';

interface FaultPeriod {
  readonly kind: FaultPlan['kind'];
  readonly target: string;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** How long a slow process runs between its pauses. */
const slowTurnMicros = 10_000;

/** How long a crash waits for a vulnerable moment, and how often it checks. */
const aimMicros = 600_000;
const aimStepMicros = 250;

const pauses: ReadonlySet<FaultPlan['kind']> = new Set(['suspend', 'freeze', 'slow-process']);

type CrashFault = Extract<FaultPlan, { readonly kind: 'crash' }>;

const machineCount = (nodes: readonly string[]): number => new Set(nodes.map(machineOf)).size;

export class FaultInjector {
  /** The data losses so far, for the checkers. */
  readonly memoryLosses: MemoryLoss[] = [];
  /** The faults with an intensity, such as freezes and low disks, in the order in which they began. */
  readonly periods: FaultPeriod[] = [];
  /** When a `clock-step` fault first moved the clocks of a majority of the machines. The others overrule a minority. */
  majorityStepMs: number | undefined;
  /** The faults that have begun, in order. */
  readonly begun: { readonly fault: FaultPlan; readonly atMs: number }[] = [];
  injected = 0;
  healedMs: number = Number.POSITIVE_INFINITY;
  readonly #world: World;
  readonly #network: SimulatedNetwork;
  readonly #processes: ReadonlyMap<string, SimulatedProcess>;
  readonly #owner = new EventOwner('faults', 0);
  readonly #clientBlocks = new Map<string, { requests: number; answers: number }>();
  readonly #linkBlocks = new Map<string, number>();
  /** The strengths of the active faults, by kind and target. */
  readonly #active = new Map<string, number[]>();
  /** The undo function of each active fault. */
  readonly #lasting = new Map<number, () => void>();
  readonly #copies = new Map<number, DiskCopy>();
  /** Faults that begin with the next cluster map. */
  #forNextMap: (() => void)[] = [];
  #healed = false;
  /** The number of machines in the plan. */
  #machines = 0;
  /** True if the run lasts long enough for an unrepairable corrupt record to be dropped. */
  #givesUpCorruption = false;

  constructor(world: World, network: SimulatedNetwork, processes: ReadonlyMap<string, SimulatedProcess>) {
    this.#world = world;
    this.#network = network;
    this.#processes = processes;
  }

  /** Schedules the plan's faults relative to `startMicros`. */
  schedule(plan: SeedPlan, startMicros: number): void {
    this.#machines = machineCount(plan.nodes);
    this.#givesUpCorruption = plan.repair?.graceMs !== undefined;
    for (const fault of plan.faults) {
      const atMicros = startMicros + fault.atMs * 1000;
      if (fault.kind === 'restore') {
        const copyAt = Math.max(startMicros, atMicros - fault.ageMs * 1000);
        this.#at(copyAt, () => this.#copies.set(fault.id, this.#process(fault.node).disk.copy()));
      }
      const begin = (): void => {
        if (this.#healed) return;
        this.#notify(`fault ${fault.id} begins: ${describe(fault)}`);
        this.injected++;
        this.begun.push({ fault, atMs: this.#world.scheduler.nowMicros / 1000 });
        this.#begin(fault);
      };
      const { afterMapMs } = fault;
      this.#at(atMicros, () => {
        if (afterMapMs === undefined) begin();
        else
          this.#forNextMap.push(() => this.#at(this.#world.scheduler.nowMicros + afterMapMs * 1000, begin));
      });
    }
  }

  /** Called when the first node stores a new cluster map. */
  mapChanged(): void {
    for (const begin of this.#forNextMap.splice(0)) begin();
  }

  clientsReach(node: string, direction: 'requests' | 'answers'): boolean {
    return (this.#clientBlocks.get(node)?.[direction] ?? 0) === 0;
  }

  /** Returns true if a fault has kept messages from passing between a client and `leader` through `node` in this period. */
  hasSilenced(node: string, leader: string, fromMs: number, untilMs: number): boolean {
    return this.begun.some(({ fault, atMs }) => {
      if (!('forMs' in fault) || atMs + fault.forMs < fromMs || atMs > untilMs) return false;
      if (fault.kind === 'client-cut') return fault.node === node;
      if ('node' in fault) return pauses.has(fault.kind) && [node, leader].includes(fault.node);
      if (!('from' in fault)) return false;
      const crosses = (a: string, b: string): boolean =>
        [fault.from].flat().includes(a) && [fault.to].flat().includes(b);
      return crosses(node, leader) || crosses(leader, node);
    });
  }

  /** Returns the faults that were active in this period, except for those of a clock or a client's link. */
  disturbingNodes(fromMs: number, untilMs: number): readonly FaultPlan[] {
    return this.begun.flatMap(({ fault, atMs }) => {
      const durationMs = 'forMs' in fault ? fault.forMs : 'downMs' in fault ? fault.downMs : 0;
      return !/^(clock|client)-/.test(fault.kind) && atMs <= untilMs && fromMs <= atMs + durationMs
        ? [fault]
        : [];
    });
  }

  /** Ends all faults, restoring links, disks, clocks and processes. */
  heal(): void {
    this.#healed = true;
    this.healedMs = this.#world.scheduler.nowMicros / 1000;
    for (const id of [...this.#lasting.keys()].sort((a, b) => a - b)) this.#end(id);
    this.#network.heal();
    for (const process of this.#processes.values()) {
      process.disk.setFull(false);
      process.disk.forgetFailure();
      process.disk.slow(1);
      process.disk.failReads(0);
      process.clock.repair();
      process.takesRarePaths = false;
      process.startNow();
    }
    this.#notify('all faults have ended');
  }

  /**
   * Returns a filter for the records that may be corrupted. A sole copy stays corrupt for half the grace period, which outlasts
   * most runs.
   */
  #mayCorruptOn(node: string): (engineKey: Uint8Array) => boolean {
    if (this.#givesUpCorruption) return () => true;
    const elsewhere = new Set<string>();
    for (const [other, { disk }] of this.#processes)
      if (other !== node)
        for (const { key } of disk.entriesNow(keyPrefix.record)) elsewhere.add(mapKeyOf(key));
    return (engineKey) => elsewhere.has(mapKeyOf(engineKey));
  }

  #begin(fault: FaultPlan): void {
    switch (fault.kind) {
      case 'crash': {
        if (fault.midWrite === true) this.#crashMidWrite(fault, this.#world.scheduler.nowMicros + aimMicros);
        else this.#crash(fault);
        break;
      }
      case 'suspend': {
        const process = this.#process(fault.node);
        process.suspend();
        this.#lasts(fault.id, fault.forMs, () => process.resume());
        break;
      }
      case 'freeze': {
        const process = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: 1, none: 0 }, (isFrozen) =>
          process.setFrozen(isFrozen > 0),
        );
        break;
      }
      case 'restart':
      case 'late-founder':
        this.#process(fault.node).restart(fault.downMs * 1000);
        break;
      case 'move':
        this.#move(fault);
        break;
      case 'partition':
        this.#block(fault, fault.from, fault.to, fault.direction === 'both', fault.forMs);
        break;
      case 'throttle':
        this.#throttle(fault);
        break;
      case 'swap-regions':
        this.#swapRegions(fault.nodes, fault.nodes);
        this.#lasts(fault.id, fault.forMs, () => this.#swapRegions(fault.nodes, []));
        break;
      case 'cut':
        this.#network.cut(fault.from, fault.to);
        break;
      case 'half-open':
        this.#network.halfOpen(fault.from, fault.to);
        this.#block(fault, [fault.from], [fault.to], false, fault.forMs);
        break;
      case 'slow-link':
        this.#strongest(
          fault,
          `${fault.from} ${fault.to}`,
          { value: fault.extraMs * 1000, none: 0 },
          (micros) => this.#network.slow(fault.from, fault.to, micros),
        );
        break;
      case 'client-cut': {
        const blocks = this.#clientBlocks.get(fault.node) ?? { requests: 0, answers: 0 };
        this.#clientBlocks.set(fault.node, blocks);
        blocks[fault.direction]++;
        this.#lasts(fault.id, fault.forMs, () => blocks[fault.direction]--);
        break;
      }
      case 'slow-process':
        this.#slowProcess(fault.id, this.#process(fault.node), fault.lagMs * 1000, fault.forMs);
        break;
      case 'slow-disk': {
        const { disk } = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: fault.factor, none: 1 }, (factor) => disk.slow(factor));
        break;
      }
      case 'hung-disk': {
        const { disk } = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: 1, none: 0 }, (isHung) =>
          isHung > 0 ? disk.hold() : disk.release(),
        );
        break;
      }
      case 'disk-error': {
        const process = this.#process(fault.node);
        process.disk.failNextWrite(fault.applied);
        process.staysDown(fault.downMs * 1000);
        break;
      }
      case 'read-error': {
        const { disk } = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: fault.percent, none: 0 }, (percent) =>
          disk.failReads(percent),
        );
        break;
      }
      case 'disk-full': {
        const { disk } = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: 1, none: 0 }, (full) => disk.setFull(full > 0));
        break;
      }
      case 'disk-low': {
        const process = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: fault.isFull ? 2 : 1, none: 0 }, (level) => {
          process.diskLevel = (['ok', 'low'] as const)[level] ?? 'full';
        });
        break;
      }
      case 'bit-flip': {
        const { disk } = this.#process(fault.node);
        const keys = disk.flipBits(fault.records, keyPrefix.record, this.#mayCorruptOn(fault.node));
        if (keys.length > 0) this.#lost(fault.node, 'records', new Set(keys));
        disk.flipBits(1, keyPrefix.index);
        break;
      }
      case 'wipe': {
        const process = this.#process(fault.node);
        process.crash('process', fault.downMs * 1000);
        process.disk.wipe();
        this.#lost(fault.node, 'everything');
        break;
      }
      case 'loss':
        this.#process(fault.node).lose();
        this.#lost(fault.node, 'everything');
        break;
      case 'restore': {
        const process = this.#process(fault.node);
        const copy = this.#copies.get(fault.id);
        if (copy === undefined) break;
        process.crash('process', fault.downMs * 1000);
        process.disk.restore(copy, { keepsMarks: fault.belowFileSystem === true });
        this.#lost(fault.node, 'recent');
        break;
      }
      case 'clock-jump':
        this.#process(fault.node).clock.jump(fault.byMs * 1000);
        break;
      case 'clock-step': {
        const jump = (byMs: number): void => {
          for (const node of fault.nodes) this.#process(node).clock.jump(byMs * 1000);
        };
        if (2 * machineCount(fault.nodes) > this.#machines)
          this.majorityStepMs ??= this.#world.scheduler.nowMicros / 1000;
        jump(fault.byMs);
        this.#lasts(fault.id, fault.forMs, () => jump(-fault.byMs));
        break;
      }
      case 'clock-stop': {
        const { clock } = this.#process(fault.node);
        this.#strongest(fault, fault.node, { value: 1, none: 0 }, (still) =>
          still > 0 ? clock.stall() : clock.goOn(),
        );
        break;
      }
    }
  }

  /**
   * Records that a node quarantined its data because it predates collected tombstones. Returns false if that is impossible, because
   * the disk was never rolled back.
   */
  quarantine(node: string): boolean {
    const wasPutBack = this.memoryLosses.some((loss) => loss.node === node && loss.lost === 'recent');
    this.#lost(node, 'everything');
    return wasPutBack;
  }

  #move({ nodes, downMs, updatesAllFiles }: Extract<FaultPlan, { readonly kind: 'move' }>): void {
    for (const node of nodes) this.#process(node).move(downMs * 1000);
    if (!updatesAllFiles) return;
    for (const process of this.#processes.values())
      for (const { id, ports } of this.#processes.values()) process.configureAddress(id, ports);
  }

  #swapRegions(nodes: readonly string[], swapped: readonly string[]): void {
    for (const process of nodes.map((node) => this.#process(node))) {
      process.swappedRegions = swapped;
      process.restart(0);
    }
  }

  #throttle({
    id,
    from,
    to,
    bytesPerSecond,
    forMs,
  }: Extract<FaultPlan, { readonly kind: 'throttle' }>): void {
    const set = (bottleneck: Bottleneck | undefined): void => {
      for (const a of from) for (const b of to) this.#network.throttle(a, b, bottleneck);
    };
    set(new Bottleneck(this.#world.scheduler, bytesPerSecond));
    this.#lasts(id, forMs, () => set(undefined));
  }

  #crash(fault: CrashFault): void {
    this.#process(fault.node).crash(fault.power ? 'power' : 'process', fault.downMs * 1000);
    if (fault.power) this.#lost(fault.node, 'unsynced');
  }

  /** Crashes when the disk has data to lose, or at `untilMicros`. */
  #crashMidWrite(fault: CrashFault, untilMicros: number): void {
    if (this.#healed) return;
    const { scheduler } = this.#world;
    const { disk } = this.#process(fault.node);
    const hasPrey = disk.isWriting || (fault.power && disk.unsyncedBatches > 0);
    if (hasPrey || scheduler.nowMicros >= untilMicros) this.#crash(fault);
    else this.#at(scheduler.nowMicros + aimStepMicros, () => this.#crashMidWrite(fault, untilMicros));
  }

  #block(
    fault: FaultPlan,
    from: readonly string[],
    to: readonly string[],
    both: boolean,
    forMs: number,
  ): void {
    const set = (change: 1 | -1): void => {
      for (const a of from) {
        for (const b of to) {
          this.#blockLink(a, b, change);
          if (both) this.#blockLink(b, a, change);
        }
      }
    };
    set(1);
    this.#lasts(fault.id, forMs, () => set(-1));
  }

  /** Partitions can overlap, so a link reopens only when the last one ends. */
  #blockLink(from: string, to: string, change: 1 | -1): void {
    const name = `${from} ${to}`;
    const blocks = (this.#linkBlocks.get(name) ?? 0) + change;
    this.#linkBlocks.set(name, blocks);
    this.#network.block(from, to, blocks > 0);
  }

  /** Applies the strongest of the overlapping faults of one kind on one target, and `none` after the last one ends. */
  #strongest(
    fault: FaultPlan & { readonly forMs: number },
    target: string,
    { value, none }: { readonly value: number; readonly none: number },
    set: (value: number) => void,
  ): void {
    const name = `${fault.kind} ${target}`;
    const active = this.#active.get(name) ?? [];
    this.#active.set(name, active);
    active.push(value);
    const fromMs = this.#world.scheduler.nowMicros / 1000;
    this.periods.push({ kind: fault.kind, target, fromMs, untilMs: fromMs + fault.forMs });
    set(Math.max(none, ...active));
    this.#lasts(fault.id, fault.forMs, () => {
      active.splice(active.indexOf(value), 1);
      set(Math.max(none, ...active));
    });
  }

  #slowProcess(id: number, process: SimulatedProcess, lagMicros: number, forMs: number): void {
    const { scheduler } = this.#world;
    let over = false;
    let stopped = false;
    const turn = (): void => {
      if (over) return;
      if (stopped) process.resume();
      else process.suspend();
      stopped = !stopped;
      this.#at(scheduler.nowMicros + (stopped ? lagMicros : slowTurnMicros), turn);
    };
    turn();
    this.#lasts(id, forMs, () => {
      over = true;
      if (stopped) process.resume();
    });
  }

  /** Runs `undo` after `forMs`, or when all faults end. */
  #lasts(id: number, forMs: number, undo: () => void): void {
    this.#lasting.set(id, undo);
    this.#at(this.#world.scheduler.nowMicros + forMs * 1000, () => this.#end(id));
  }

  #end(id: number): void {
    const undo = this.#lasting.get(id);
    if (undo === undefined) return;
    this.#lasting.delete(id);
    this.#notify(`fault ${id} ends`);
    undo();
  }

  #lost(node: string, lost: MemoryLoss['lost'], keys?: ReadonlySet<string>): void {
    const atMs = this.#world.scheduler.nowMicros / 1000;
    this.memoryLosses.push({ node, atMs, lost, ...(keys !== undefined && { keys }) });
  }

  #process(node: string): SimulatedProcess {
    const process = this.#processes.get(node);
    if (process === undefined) throw new Error(`the plan names an unknown node ${node}`);
    return process;
  }

  #at(atMicros: number, run: () => void): void {
    this.#world.scheduler.at(atMicros, this.#owner, eventKind.fault, run);
  }

  #notify(text: string): void {
    const { trace, scheduler } = this.#world;
    trace?.add({ atMicros: scheduler.nowMicros, kind: 'fault', at: '', text });
  }
}

/** `partition both n1,n2 | n3, for 800 ms` */
export function describe(fault: FaultPlan): string {
  const { kind, id: _id, atMs: _atMs, afterMapMs: _afterMapMs, ...rest } = fault;
  const details = Object.entries(rest).map(
    ([name, value]) => `${name} ${Array.isArray(value) ? value.join(',') : String(value)}`,
  );
  return `${kind} ${details.join(', ')}`;
}
