/** Assembles the actions of a development cluster and the state that the Playground shows. */

import type { Config } from '../../config/config.ts';
import type { DataFolder } from '../data-folder.ts';
import { type DevActionParts, DevActions } from '../dev-actions.ts';
import { MemberChanges } from '../member-changes.ts';
import type { PromptClient } from '../prompt-client.ts';
import { ClusterMonitor } from './cluster-monitor.ts';
import { Conflicts } from './conflicts.ts';
import { LoadGenerator } from './load-generator.ts';
import { NodeClients } from './node-clients.ts';
import type { PlaygroundState } from './playground-state.ts';
import { RegionLags } from './region-lags.ts';
import { Timeline } from './timeline.ts';

export interface PlaygroundParts
  extends Pick<
    DevActionParts,
    'cluster' | 'cuts' | 'regions' | 'startNode' | 'isStartable' | 'say' | 'giveUp'
  > {
  readonly folder: DataFolder;
  readonly client: PromptClient;
  readonly portBase: number;
  readonly logLevel: Config['log']['level'];
}

export class Playground {
  readonly timeline: Timeline = new Timeline(Date.now);
  readonly actions: DevActions;
  readonly monitor: ClusterMonitor;
  readonly #parts: PlaygroundParts;
  readonly #clients: NodeClients;
  readonly #load: LoadGenerator;
  readonly #lags: RegionLags;

  constructor(parts: PlaygroundParts) {
    const { cluster, cuts, regions, client } = parts;
    const { timeline } = this;
    const clients = new NodeClients(client, parts.portBase);
    const load = new LoadGenerator(clients, cuts);
    const conflicts = new Conflicts(clients, cuts, timeline);
    const lags = new RegionLags({ cuts, regions, timeline });
    const memberChanges = new MemberChanges({ ...parts, timeline });
    const errorText = (error: Error): string => client.errorText(error);
    const logsLiveness = ['info', 'debug', 'trace'].includes(parts.logLevel);
    this.actions = new DevActions({ ...parts, memberChanges, load, conflicts, timeline, errorText });
    this.monitor = new ClusterMonitor({
      cluster,
      cuts,
      regions,
      lags,
      clients,
      conflicts,
      timeline,
      logsLiveness,
    });
    this.#parts = parts;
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
      sides: this.#parts.cuts.sides(),
      regions: this.#lags.state,
      isChanging: this.actions.isChanging,
      load: this.#load.state,
      events: this.timeline.events,
      problem: this.monitor.problem,
    };
  }

  close(): void {
    this.#load.setRate(0);
    this.#clients.close();
  }
}
