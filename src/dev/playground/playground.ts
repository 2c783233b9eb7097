/** Assembles the actions of a development cluster and the state that the Playground shows. */

import { DevActions } from '../dev-actions.ts';
import { MemberChanges } from '../member-changes.ts';
import type { SessionContext } from '../session-context.ts';
import { ClusterMonitor } from './cluster-monitor.ts';
import { Conflicts } from './conflicts.ts';
import { LoadGenerator } from './load-generator.ts';
import { MapFollower } from './map-follower.ts';
import { NodeClients } from './node-clients.ts';
import type { PlaygroundState } from './playground-state.ts';
import { RegionLags } from './region-lags.ts';

export class Playground {
  readonly actions: DevActions;
  readonly monitor: ClusterMonitor;
  readonly #context: SessionContext;
  readonly #clients: NodeClients;
  readonly #load: LoadGenerator;
  readonly #lags: RegionLags;
  readonly #map: MapFollower;

  constructor(context: SessionContext) {
    const clients = new NodeClients(context);
    const load = new LoadGenerator(clients, context.cuts);
    const conflicts = new Conflicts(clients, context.cuts, context.timeline);
    const lags = new RegionLags(context);
    this.actions = new DevActions({ ...context, memberChanges: new MemberChanges(context), load, conflicts });
    this.#map = new MapFollower({ ...context, clients, isOwnChange: () => this.actions.isChanging });
    this.monitor = new ClusterMonitor({ ...context, lags, clients, conflicts, map: this.#map });
    this.#context = context;
    this.#clients = clients;
    this.#load = load;
    this.#lags = lags;
  }

  /** Returns the current state, and starts the poll that updates it. */
  look(): PlaygroundState {
    this.monitor.poll();
    return {
      kind: 'state',
      nodes: this.monitor.nodes,
      sides: this.#context.cuts.sides(),
      regions: this.#lags.state,
      isChanging: this.#map.isChanging,
      load: this.#load.state,
      events: this.#context.timeline.events,
      problem: this.monitor.problem,
    };
  }

  close(): void {
    this.#load.setRate(0);
    this.#clients.close();
  }
}
