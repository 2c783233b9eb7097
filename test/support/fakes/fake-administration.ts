/** Membership changes without other nodes. Plans, layouts and the client port are real, and the test advances the phases. */

import { clusterService } from '../../../src/admin/cluster-service.ts';
import { type TopologyDependencies, topologyService } from '../../../src/admin/topology-service.ts';
import { ClusterLayout } from '../../../src/config/cluster-layout.ts';
import type {
  Arrangement,
  ClusterMap,
  LayoutChange,
  MapMember,
} from '../../../src/core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { loadHash64 } from '../../../src/env/xxhash.ts';
import { descriptors } from '../../../src/gen/descriptors.ts';
import type { ChangeProgress } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { Admission } from '../../../src/grpc-server/admission.ts';
import { startServer } from '../../../src/grpc-server/server.ts';
import type {
  ChangePlan,
  ChangeSpec,
  ClusterStatus,
  DecidedMap,
  ObservedChange,
  RecoveredCluster,
  RecoveryRequest,
} from '../../../src/reconfiguration/admin/administration.ts';
import type { ClusterAdministration } from '../../../src/reconfiguration/admin/cluster-administration.ts';
import {
  addBucket,
  type BucketChange,
  type BucketSettings,
  changeBucket,
  deleteBucket,
} from '../../../src/reconfiguration/core/change-bucket.ts';
import { planChange } from '../../../src/reconfiguration/core/change-plan.ts';
import { copiesLeft } from '../../../src/reconfiguration/core/copies-left.ts';
import { mapWithAccess } from '../../../src/reconfiguration/core/map-with-access.ts';
import { recoveredMap } from '../../../src/reconfiguration/core/recovered-map.ts';
import type { Rejection } from '../../../src/reconfiguration/core/rejection.ts';
import { localMember } from '../services/local-member.ts';
import { configOf } from '../services/wired-node.ts';
import { partial } from './partial.ts';

const mebibyte = 1024 * 1024;
const sizeLimits = { frameBytesMax: 40 * mebibyte, recordBytesMax: 8 * mebibyte };
const hash64 = await loadHash64();

/** Has members n1, n2 and n3, with 64 partitions and three replicas. Nodes n4 and n5 are waiting to join. */
export class FakeAdministration implements Pick<ClusterAdministration, keyof ClusterAdministration> {
  readonly layout: ClusterLayout;
  readonly wishes: ChangeSpec[] = [];
  /** The rejection to return from the next call. */
  rejection: Rejection | undefined;
  change: ObservedChange | undefined;
  waitsFor: readonly string[] = [];
  progress: ReadonlyMap<string, ChangeProgress> = new Map();
  lost: readonly NodeId[] = [];
  silent: readonly NodeId[] = [];
  #waiting: readonly MapMember[];
  readonly #plans = new Map<string, Arrangement>();

  constructor() {
    const members = ['n1', 'n2', 'n3', 'n4', 'n5'].map((id) => ({ ...localMember(id), zone: id }));
    const config = configOf({ members, settings: { 'cluster.id': 'shop-eu' } });
    this.#waiting = config.members.slice(3);
    this.layout = new ClusterLayout({ ...config, members: config.members.slice(0, 3) }, hash64);
  }

  async plan(wish: ChangeSpec): Promise<ChangePlan | Rejection> {
    this.wishes.push(wish);
    if (this.rejection !== undefined) return this.rejection;
    const waiting = (id: NodeId): MapMember => this.#waiting.find((node) => node.id === id) as MapMember;
    const { map } = this.layout;
    const planned = planChange(
      map,
      {
        ...wish,
        add: wish.add?.map(waiting) ?? [],
        replace: wish.replace?.map(([member, by]) => [member, waiting(by)] as const) ?? [],
      },
      hash64,
    );
    if (planned.kind === 'rejected') return planned;
    const id = `7f3a0${this.#plans.size}`;
    this.#plans.set(id, planned.next);
    return { ...planned, id, mapVersion: map.number, regionLosses: [] };
  }

  async apply(planId: string): Promise<DecidedMap | Rejection> {
    const next = this.#plans.get(planId);
    if (this.rejection !== undefined) return this.rejection;
    if (next === undefined) return { kind: 'rejected', cause: 'state', reason: `no plan ${planId} is known` };
    this.#waiting = this.#waiting.filter(({ id }) => !next.members.some((member) => member.id === id));
    this.change = { state: 'running', mapVersion: this.layout.version + 1, durationMs: 0 };
    return this.decide(this.layout.map.present, { step: 'copy', other: next });
  }

  async abort({ lost = [] }: { readonly lost?: readonly NodeId[] } = {}): Promise<DecidedMap | Rejection> {
    if (this.rejection !== undefined) return this.rejection;
    this.lost = lost;
    this.change = { state: 'aborted', mapVersion: this.layout.version + 1, durationMs: 5_000 };
    return this.decide(this.layout.map.present, undefined);
  }

  async recover({ lost = [], confirm }: RecoveryRequest): Promise<RecoveredCluster | Rejection> {
    if (this.rejection !== undefined) return this.rejection;
    this.lost = lost;
    const { map, hash64 } = this.layout;
    if (confirm !== map.clusterId)
      return { kind: 'rejected', cause: 'request', reason: `add --confirm ${map.clusterId}` };
    const voters = [{ node: nodeId('n1'), store: 1 }];
    const recovered = { ...recoveredMap(map, { nodes: lost, stores: [2] }), deciders: voters };
    this.layout.adopt(recovered);
    return { kind: 'recovered', map: recovered, left: copiesLeft(map, lost, hash64) };
  }

  async status(): Promise<ClusterStatus> {
    const { map, members } = this.layout;
    const isIn = (arrangement: Arrangement | undefined, id: NodeId): boolean =>
      arrangement?.members.some((member) => member.id === id) ?? true;
    return {
      map,
      members: members.map((member) => ({
        member,
        role: !isIn(map.present, member.id)
          ? 'coming'
          : isIn(map.change?.other, member.id)
            ? 'member'
            : 'leaving',
        isVoter: member.id !== 'n4',
        progress: this.progress.get(member.id),
      })),
      waiting: this.#waiting,
      waitsFor: this.waitsFor,
      change: this.change,
    };
  }

  async createBucket(bucket: Bucket): Promise<DecidedMap | Rejection> {
    if (this.rejection !== undefined) return this.rejection;
    return this.#decideBucket(addBucket(this.layout.map, bucket));
  }

  async updateBucket(name: string, settings: BucketSettings): Promise<DecidedMap | Rejection> {
    return this.#decideBucket(changeBucket(this.layout.map, name, settings, 0));
  }

  async deleteBucket(name: string): Promise<DecidedMap | Rejection> {
    const deleted = deleteBucket(this.layout.map, name, 0, 0);
    if (deleted.kind === 'changed') this.layout.adopt({ ...deleted.map, deciders: [] });
    return deleted.kind === 'rejected' ? deleted : { kind: 'decided', map: this.layout.map };
  }

  recentRevision(): number {
    return 0;
  }

  async advanceRevisions(): Promise<DecidedMap | Rejection> {
    return { kind: 'decided', map: this.layout.map };
  }

  async changeAccess(
    ...change: Parameters<ClusterAdministration['changeAccess']>
  ): Promise<DecidedMap | Rejection> {
    const changed = mapWithAccess(this.layout.map, ...change);
    if (changed.kind === 'changed') this.layout.adopt({ ...changed.map, deciders: [] });
    return changed.kind === 'rejected' ? changed : { kind: 'decided', map: this.layout.map };
  }

  #decideBucket(change: BucketChange): DecidedMap | Rejection {
    if (change.kind === 'rejected') return change;
    if (change.kind === 'unchanged') return { kind: 'decided', map: this.layout.map };
    return this.decide(change.map.present, change.map.change);
  }

  decide(present: Arrangement, change: LayoutChange | undefined): DecidedMap {
    const map: ClusterMap = { ...this.layout.map, number: this.layout.version + 1, present, change };
    this.layout.adopt(map);
    return { kind: 'decided', map };
  }

  /** Finishes the change, which leaves only its new members. */
  finish(): void {
    const { change, present } = this.layout.map;
    this.change = { state: 'done', mapVersion: this.layout.version + 1, durationMs: 65_000 };
    this.decide(change?.other ?? present, undefined);
  }
}

function topologyOf(administration: FakeAdministration): TopologyDependencies {
  const { layout } = administration;
  return {
    clusterId: layout.map.clusterId,
    layout,
    viewOf: (node) => ({
      state: administration.silent.includes(node) ? 'failed' : 'up',
      reason: '',
      phi: 0,
      lastHeartbeatAgoMs: undefined,
      incarnation: 0,
      clockAheadMs: undefined,
      softwareVersion: undefined,
      upSinceMicros: undefined,
    }),
    onViewChange: () => () => undefined,
    timers: systemEnv().timers,
    addressesOf: () => ({ client: '127.0.0.1:1', peer: '127.0.0.1:2' }),
  };
}

/** Starts a client port with ClusterService, and with TopologyService for node liveness. */
export async function startClusterPort(
  administration: FakeAdministration,
): Promise<{ readonly address: string; close(): Promise<void> }> {
  const env = systemEnv();
  const server = await startServer(
    {
      env,
      admission: new Admission({ env }, { requestsInFlightMax: 100, bytesInFlightMax: 1024 * 1024 * 1024 }),
      services: [
        clusterService({
          identity: { foundingRecord: undefined },
          confirmMap: async () => ({ kind: 'decided', map: administration.layout.map }),
          administration: partial(administration),
          sizeLimits,
          version: { isUpgraded: true },
          layout: administration.layout,
        }),
        topologyService(topologyOf(administration), configOf().limits),
      ],
      descriptors,
      reportIncident: (error) => {
        throw error;
      },
      rejected: () => {},
    },
    {
      host: '127.0.0.1',
      port: 0,
      messageBytesMax: 5 * 1024 * 1024,
      headerBytesMax: 8192,
      queueMsMax: 5_000,
      streamsPerConnectionMax: 256,
      connectionsMax: 100,
      connectionIdleMs: 300_000,
      connectionAgeMs: 3_600_000,
      http2: 'own',
      requestMs: 5_000,
      requestMsMax: 10_000,
      deadlineMarginMs: 20,
    },
  );
  return { address: `127.0.0.1:${server.port}`, close: () => server.close() };
}
