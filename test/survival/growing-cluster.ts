/** Changes membership with `kindred server --join` and `kindred cluster`, and records the progress of each change. */

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { epochMs } from '../../bench/measurement.ts';
import { ChangeStep, ClusterChange_State, MemberState } from '../../src/gen/kindred/v1/cluster.ts';
import { metricSum, runKindred } from '../campaign/campaign-cluster.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import { waitFor } from '../support/clusters/until.ts';

const pollMs = 200;
const changeMsMax = 1_800_000;
const processMsMax = 120_000;

/** Part of what `kindred cluster plan --json` prints. */
interface Plan {
  readonly id: string;
  /** The members and their numbers of partition replicas. */
  readonly members: readonly {
    readonly id: string;
    readonly copiesBefore: number;
    readonly copiesAfter: number;
  }[];
}

/** One membership change, from `apply` to completion. Times are Unix milliseconds. */
export interface ChangeSeen {
  readonly name: string;
  /** When the first node was affected, for example by being killed. */
  readonly touchedMs: number;
  readonly appliedMs: number;
  readonly endedMs: number;
  readonly bothMs: number;
  /** The fraction of all keys that the joining or leaving node stores. */
  readonly share: number;
  /** The number of records copied plus the number of keys repaired by anti-entropy. */
  readonly moved: number;
}

export class GrowingCluster {
  /** The current members. The array is updated in place. */
  readonly members: RealNode[];
  readonly #cluster: RealCluster;
  readonly #say: (line: string) => void;
  readonly #onMembers: (came: RealNode | undefined) => void;

  /** `onMembers` is called when clients need new endpoints, and receives the new node if one joined. */
  constructor(
    cluster: RealCluster,
    say: (line: string) => void,
    onMembers: (came: RealNode | undefined) => void,
  ) {
    this.#cluster = cluster;
    this.#say = say;
    this.members = [...cluster.nodes];
    this.#onMembers = onMembers;
  }

  async add(): Promise<ChangeSeen> {
    const touchedMs = epochMs();
    const node = await this.startWaiting();
    return await this.#change(`${node.id} joins`, ['--add', node.id], { node, comes: node, touchedMs });
  }

  async remove(node: RealNode): Promise<ChangeSeen> {
    const touchedMs = epochMs();
    const seen = await this.#change(`${node.id} leaves`, ['--remove', node.id], {
      node,
      goes: node,
      touchedMs,
    });
    await removedExit(node);
    return seen;
  }

  /** Replaces a running node with one that `startWaiting` has started. */
  async replace(old: RealNode, node: RealNode): Promise<ChangeSeen> {
    const of = { node: old, comes: node, goes: old, touchedMs: epochMs() };
    const seen = await this.#change(
      `${node.id} replaces ${old.id}`,
      ['--replace', `${old.id}=${node.id}`],
      of,
    );
    await removedExit(old);
    return seen;
  }

  /** Kills a node, deletes its disk, calls `onLost`, and then replaces the node. */
  async replaceLost(lost: RealNode, onLost: () => void): Promise<ChangeSeen> {
    const touchedMs = epochMs();
    await lost.kill('SIGKILL');
    rmSync(lost.data, { recursive: true });
    this.#leave(lost);
    onLost();
    const node = await this.startWaiting();
    const name = `${lost.id} is killed, ${node.id} replaces it`;
    const flags = ['--replace', `${lost.id}=${node.id}`, '--lost', lost.id];
    return await this.#change(name, flags, { node, comes: node, touchedMs });
  }

  /** Starts a node and waits until all members list it as waiting to join. */
  async startWaiting(shards?: number): Promise<RealNode> {
    const node = await this.#cluster.join(this.members[0] as RealNode, undefined, undefined, shards);
    await waitFor(`all members list ${node.id} as waiting`, processMsMax, async () => {
      const all = await Promise.all(
        this.members.flatMap(({ members }) => members).map((member) => member.clusterStatus()),
      );
      return all.every(({ members }) =>
        node.members.every((own) =>
          members.some(({ id, state }) => id === own.id && state === MemberState.MEMBER_STATE_WAITING),
        ),
      );
    });
    return node;
  }

  async #change(
    name: string,
    flags: readonly string[],
    of: {
      readonly node: RealNode;
      readonly comes?: RealNode;
      readonly goes?: RealNode;
      readonly touchedMs: number;
    },
  ): Promise<ChangeSeen> {
    const { node, comes, goes, touchedMs } = of;
    const plan = await this.#plan(flags);
    const repaired = (): Promise<number> =>
      metricSum(this.#cluster, 'kindred_comparison_repaired_keys_total');
    const repairedBefore = await repaired();
    const appliedMs = epochMs();
    const { mapNumber } = (await this.#command('apply', plan.id)) as { readonly mapNumber: number };
    const serving = comes?.ready(changeMsMax).then(() => this.#come(comes));
    const through = this.members.find((member) => member !== goes) as RealNode;
    const staying = this.members.filter((member) => member !== goes);
    const [{ bothMs, records, endedMs }] = await Promise.race([
      Promise.all([watched(through, mapNumber, this.#say), serving]),
      unexpectedExit(staying),
    ]);
    if (goes !== undefined) this.#leave(goes);
    const planned = plan.members.find(({ id }) => id === node.id);
    const copies = goes === undefined ? planned?.copiesAfter : planned?.copiesBefore;
    if (copies === undefined)
      throw new Error(`the plan does not include ${node.id}: ${JSON.stringify(plan)}`);
    const partitions = await this.#partitions();
    const moved = records + (await repaired()) - repairedBefore;
    return { name, touchedMs, appliedMs, endedMs, bothMs, share: copies / partitions, moved };
  }

  async #partitions(): Promise<number> {
    const { partitionBits } = await (this.members[0] as RealNode).topology.getPlacement({ bucket: '' });
    return 2 ** partitionBits;
  }

  async #plan(flags: readonly string[]): Promise<Plan> {
    return ((await this.#command('plan', ...flags)) as { readonly plan: Plan }).plan;
  }

  async #command(...args: readonly string[]): Promise<unknown> {
    return JSON.parse(await runKindred(this.members, 'cluster', ...args, '--json', '--timeout', '30s'));
  }

  #come(node: RealNode): void {
    this.members.push(node);
    this.#onMembers(node);
  }

  #leave(node: RealNode): void {
    this.members.splice(this.members.indexOf(node), 1);
    this.#onMembers(undefined);
  }
}

async function removedExit(node: RealNode): Promise<void> {
  const code = await Promise.race([node.exited, sleep(processMsMax, undefined, { ref: false })]);
  if (code !== 0) throw new Error(`${node.id} was removed and exited with ${code}:\n${node.log}`);
}

/** Rejects with a node's log if that node exits. */
async function unexpectedExit(nodes: readonly RealNode[]): Promise<never> {
  const [node, code] = await Promise.race(nodes.map(async (each) => [each, await each.exited] as const));
  throw new Error(`${node.id} exited unexpectedly with ${code}:\n${node.log}`);
}

/** Polls a change until it completes. */
async function watched(
  through: RealNode,
  mapNumber: number,
  say: (line: string) => void,
): Promise<Pick<ChangeSeen, 'endedMs' | 'bothMs'> & { readonly records: number }> {
  const records = new Map<string, number>();
  const fromMs = epochMs();
  let bothMs = 0;
  let reported = '';
  let lookedMs = fromMs;
  for (;;) {
    const status = await through.clusterStatus().catch(() => undefined);
    const nowMs = epochMs();
    for (const { id, progress } of status?.members ?? [])
      records.set(id, Math.max(records.get(id) ?? 0, progress?.records ?? 0));
    const waits = `map ${status?.mapNumber} is waiting for ${status?.waitsFor.join('; ')}`;
    if (status !== undefined && status.waitsFor.length > 0 && waits !== reported) say(waits);
    reported = waits;
    if (status?.change?.step === ChangeStep.CHANGE_STEP_BOTH) bothMs += nowMs - lookedMs;
    if (
      status !== undefined &&
      status.mapNumber >= mapNumber &&
      status.change?.state !== ClusterChange_State.STATE_RUNNING
    ) {
      if (status.change?.state === ClusterChange_State.STATE_ABORTED)
        throw new Error('the change was aborted');
      return {
        endedMs: nowMs,
        bothMs,
        records: [...records.values()].reduce((sum, count) => sum + count, 0),
      };
    }
    if (nowMs - fromMs > changeMsMax) {
      throw new Error(
        `the change did not complete within ${changeMsMax / 60_000} min: ${status?.waitsFor.join('; ')}`,
      );
    }
    lookedMs = nowMs;
    await sleep(pollMs);
  }
}
