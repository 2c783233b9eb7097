/** Connects all parts of this folder: what a node needs to follow the cluster map, to vote on it and to carry changes out. */

import type { MapMember } from '../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../core/identity.ts';
import type { Env } from '../env/env.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../layout/cluster-layout.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import type { Administration } from './admin/administration.ts';
import { ClusterAdministration } from './admin/cluster-administration.ts';
import { ChangeObserver } from './admin/observed-change.ts';
import { type PlanBoard, PlannedChanges } from './admin/planned-changes.ts';
import { AddressRecorder } from './cluster-map/address-recorder.ts';
import { MapKeeper, type MapKeeperDependencies } from './cluster-map/map-keeper.ts';
import { NextMap } from './cluster-map/next-map.ts';
import { MemberCalls, type MemberCallsDependencies } from './member-calls.ts';
import { MemberReports } from './member-reports.ts';
import { ChangeDriver } from './rebalance/change-driver.ts';

export interface ReconfigurationDependencies
  extends Pick<MapKeeperDependencies, 'prepare' | 'dropDeleted' | 'onFormatRaised'> {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly layout: ClusterLayout;
  readonly identity: IdentityStore;
  /** Sends a call to another member, which may have left already. */
  readonly send: MemberCallsDependencies['send'];
  /** Says how far this node is in a change. */
  readonly readChange: NonNullable<PeerCallHandlers['readChange']>;
  /** The greeting of another member's present process. `undefined`: it is not up. */
  readonly handshakeOf: (node: NodeId) => Hello | undefined;
  /** Whether a member answers now, on a new connection if there is none. */
  readonly responses: (node: NodeId) => Promise<boolean>;
  /** The replica id of the last store that is known of a member, also while the member is down. */
  readonly lastStoreOf: (node: NodeId) => number | undefined;
  /** Nodes that wait to be added, as they describe themselves. */
  readonly waiting: () => readonly MapMember[];
  /** The highest ballot that this node has promised for linearizable keys. */
  readonly highestRound: () => number;
  readonly plans: PlanBoard;
  /** This node's disk has failed, or there is a bug. */
  readonly onError: (error: unknown) => void;
}

export class Reconfiguration {
  readonly keeper: MapKeeper;
  readonly administration: Administration;
  /** Answers peers. */
  readonly calls: Required<Pick<PeerCallHandlers, 'tellMap' | 'voteOnMap' | 'readChange'>>;
  readonly #driver: ChangeDriver;

  constructor(dependencies: ReconfigurationDependencies) {
    const { env, layout, identity, handshakeOf, readChange } = dependencies;
    const monotonicMs = (): number => env.clock.monotonicMs();
    const self = layout.self.id;
    const store = identity.replicaId;
    this.keeper = new MapKeeper(dependencies);
    this.calls = { ...this.keeper.calls(), readChange };
    const calls = new MemberCalls({ self, send: dependencies.send, handlers: this.calls, monotonicMs });
    const next = new NextMap({ env, layout, calls, keeper: this.keeper, store, handshakeOf });
    this.administration = new ClusterAdministration({
      ...dependencies,
      wallMicros: () => env.clock.wallMicros(),
      next,
      reports: new MemberReports(calls, monotonicMs),
      observer: new ChangeObserver(layout, monotonicMs),
      plans: new PlannedChanges(layout.hash64, dependencies.plans),
    });
    this.#driver = new ChangeDriver({
      env,
      layout,
      next,
      reports: new MemberReports(calls, monotonicMs),
      addresses: new AddressRecorder({ monotonicMs, layout, next, handshakeOf }),
      store,
      isUp: (node) => node === self || handshakeOf(node) !== undefined,
      onError: dependencies.onError,
    });
  }

  /** From now on this node moves changes on, if it is a decider. */
  start(): void {
    this.#driver.start();
  }

  close(): void {
    this.#driver.close();
  }
}
