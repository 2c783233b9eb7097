/** Records the outages and placements from which the checkers derive when a bucket has a healthy majority. */

import type { ClusterHealth, Outage } from '../../checkers/healthy-majority.ts';
import type { FaultPlan } from '../plan/seed-plan.ts';
import type { FaultInjector } from './fault-injector.ts';
import type { MapObserver } from './map-observer.ts';
import type { SimulatedProcess } from './simulated-process.ts';

export class HealthObserver {
  readonly #processes: ReadonlyMap<string, SimulatedProcess>;
  readonly #faults: FaultInjector;
  readonly #maps: MapObserver;

  constructor(processes: ReadonlyMap<string, SimulatedProcess>, faults: FaultInjector, maps: MapObserver) {
    this.#processes = processes;
    this.#faults = faults;
    this.#maps = maps;
  }

  of(bucket: string): ClusterHealth {
    const { begun, healedMs } = this.#faults;
    const down = [...this.#processes].flatMap(([node, { downtimes }]) =>
      downtimes.map((period) => ({ node, ...period })),
    );
    const impaired = begun.flatMap(({ fault, atMs }) => {
      const untilMs = Math.min(healedMs, atMs + ('forMs' in fault ? fault.forMs : 0));
      return targetsOf(fault).map((target) => ({ ...target, fromMs: atMs, untilMs }));
    });
    return { outages: [...down, ...impaired], placements: this.#maps.replicaSetsOf(bucket) };
  }
}

/** Returns the nodes or links that a fault impairs. A wrong wall clock impairs nothing. */
function targetsOf(fault: FaultPlan): readonly Pick<Outage, 'node' | 'peer'>[] {
  if (fault.kind.startsWith('clock-')) return [];
  if ('node' in fault) return [{ node: fault.node }];
  if ('nodes' in fault) return fault.nodes.map((node) => ({ node }));
  return [fault.from].flat().flatMap((node) => [fault.to].flat().map((peer) => ({ node, peer })));
}
