/** The prompt's `add`, `remove` and `replace` commands. They automate the `kindred cluster` steps that an operator would run. */

import { setTimeout as sleep } from 'node:timers/promises';
import {
  ChangeStep,
  ClusterChange_State,
  type ClusterMember,
  ClusterServiceDefinition,
  MemberState,
  PlanChangeRequest,
} from '../gen/kindred/v1/cluster.ts';
import { endText, planText, progressText } from '../toolkit/output/cluster-text.ts';
import { askClusterStatus, watchChange } from '../toolkit/output/watch-change.ts';
import type { SessionContext } from './session-context.ts';

const pollMs = 200;
/** The minimum interval between progress lines for the same phase. */
const reportMs = 1_000;
const silenceMsMax = 30_000;
const stopMs = 10_000;

const phaseTexts: ReadonlyMap<ChangeStep | undefined, string> = new Map([
  [ChangeStep.CHANGE_STEP_COPY, 'Copy phase: the new replicas are copying their partitions'],
  [ChangeStep.CHANGE_STEP_BOTH, 'Joint phase: requests use both the old and the new replicas'],
  [ChangeStep.CHANGE_STEP_TIDY, 'Cleanup phase: the old replicas are deleting the data that has moved'],
]);

export class MemberChanges {
  readonly #parts: SessionContext;

  constructor(parts: SessionContext) {
    this.#parts = parts;
  }

  /** In a cluster with regions, the node joins the smallest region by default. */
  async add(region: string | undefined): Promise<void> {
    const id = await this.#startNode((members) => region ?? smallestRegion(members));
    if (id !== undefined) await this.#change({ add: [id] });
  }

  /** Removes a node, and stops it after its partitions have been transferred. */
  async remove(id: string): Promise<void> {
    await this.#change({ remove: [id], lost: this.#lost(id) });
  }

  async replace(id: string): Promise<void> {
    const newId = await this.#startNode((members) => members.find((member) => member.id === id)?.region);
    if (newId !== undefined) {
      await this.#change({ replace: [{ oldId: id, newId }], lost: this.#lost(id) });
    }
  }

  /** Returns the IDs to declare permanently lost: `id` if that node is stopped, and none otherwise. */
  #lost(id: string): string[] {
    return this.#parts.cluster.state(id) === 'stopped' ? [id] : [];
  }

  /**
   * Starts a new node that is ready to join the cluster. Returns `undefined` if the node exits, in which case its log shows why.
   */
  async #startNode(
    regionAmong: (members: readonly ClusterMember[]) => string | undefined,
  ): Promise<string | undefined> {
    const { cluster, folder, client, say, timeline, giveUp } = this.#parts;
    // Fetch the current members, because a manually started node may already have the next ID. If the prompt's identity lacks
    // permission, this call fails before a node is started.
    const known = await client.withClient(askClusterStatus);
    const id = folder.createNode(known.members.map((member) => member.id));
    const region = regionAmong(known.members);
    if (region !== undefined) folder.setRegion(id, region);
    await this.#parts.startNode(id);
    while (!giveUp.aborted) {
      if (cluster.state(id) === 'stopped') {
        cluster.remove(id);
        timeline.add('error', `${id} exited before it could be added`, { node: id });
        return undefined;
      }
      const { members } = await client.withClient(askClusterStatus);
      const isWaiting = members.some((member) => {
        return member.id === id && member.state === MemberState.MEMBER_STATE_WAITING;
      });
      if (isWaiting) {
        say(`${id} is waiting to be added`);
        timeline.add('membership', `${id} has started and is waiting to be added`, { node: id });
        return id;
      }
      await sleep(pollMs);
    }
    return undefined;
  }

  /** Plans and applies a change, reports its progress, and stops the nodes that have left. */
  async #change(wanted: Partial<PlanChangeRequest>): Promise<void> {
    const { cluster, say, timeline, giveUp } = this.#parts;
    await this.#parts.client.withClient(async (client) => {
      // Always send the confirmation. A stopped node may be the only member of its region, and declaring a
      // region lost requires confirmation.
      const { clusterId } = await askClusterStatus(client);
      const request = PlanChangeRequest.fromPartial({ ...wanted, confirm: clusterId });
      const { plan } = await client.query(ClusterServiceDefinition, 'planChange', request);
      if (plan === undefined) throw new Error('assertion failed: the response has no plan');
      say(planText(plan, Number.POSITIVE_INFINITY).trimEnd());
      const { mapNumber: mapVersion } = await client.mutate(ClusterServiceDefinition, 'applyChange', {
        planId: plan.id,
      });
      let reported = { mapVersion: 0, atMs: 0 };
      let phase: string | undefined;
      const status = await watchChange(client, mapVersion, { lookMs: pollMs, silenceMsMax }, (now) => {
        const current = phaseTexts.get(now.change?.step);
        if (current !== undefined && current !== phase) timeline.add('membership', current);
        phase = current ?? phase;
        const atMs = performance.now();
        if (now.mapNumber === reported.mapVersion && atMs - reported.atMs < reportMs) return;
        reported = { mapVersion: now.mapNumber, atMs };
        say(progressText(now));
      });
      say(endText(status));
      const members = status.members.filter(({ state }) => state === MemberState.MEMBER_STATE_MEMBER);
      for (const id of cluster.ids) {
        if (status.members.some((member) => member.id === id)) continue;
        await cluster.stop(id, stopMs);
        cluster.remove(id);
        say(`${id} was removed from the cluster and stopped`);
        timeline.add('membership', `${id} has left the cluster`, { node: id });
      }
      const started = members.filter(({ id }) => cluster.state(id) === 'starting');
      await Promise.all(started.map(({ id }) => cluster.waitUntilReady(id, giveUp)));
      const shares = members.map(({ id, ownedFraction }) => ({
        id,
        percent: (ownedFraction * 100).toFixed(0),
      }));
      const texts = shares.map(({ id, percent }) => `${id} ${percent}%`);
      if (status.change?.state === ClusterChange_State.STATE_ABORTED)
        timeline.add('error', 'The membership change was rolled back');
      else
        timeline.add('rebalanced', `The membership change has ended. Share of the keys: ${texts.join(', ')}`);
      say(shares.map(({ id, percent }) => `${id} holds ${percent} % of the keys`).join(', '));
    });
  }
}

function smallestRegion(members: readonly ClusterMember[]): string | undefined {
  const regions = Map.groupBy(
    members.flatMap(({ region }) => region ?? []),
    (region) => region,
  );
  return [...regions.values()].sort((one, other) => one.length - other.length)[0]?.[0];
}
