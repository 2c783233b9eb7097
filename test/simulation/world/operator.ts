/**
 * A simulated operator who makes the planned membership changes through any member and retries failures. It uses the client API, as
 * `kindred cluster` does.
 */

import { regionCopiesText } from '../../../src/core/layout/regions.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  ClusterChange_State,
  type ClusterStatus,
  MemberState,
  PlanChangeRequest,
} from '../../../src/gen/kindred/v1/cluster.ts';
import { ConsistencyLevel } from '../../../src/gen/kindred/v1/types.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { CallResult } from '../../workload/client-transport.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import { machineOf, type OperatorAct, type OperatorPlan } from '../plan/seed-plan.ts';
import type { ClientConnection } from './client-connection.ts';
import { clusterId } from './node-config.ts';

export interface OperatorDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly random: SeededRandom;
  /** One per member, updated as the membership changes. */
  readonly connections: readonly ClientConnection[];
  /** Starts a joining machine. */
  readonly turnOn: (node: string) => void;
  readonly notify: (text: string) => void;
}

const timeoutMs = 8_000;
const pauseMs = { least: 200, most: 900 };

type Progress = 'to-do' | 'under-way' | 'reached';

export class Operator {
  /** The last reported reason why the action is unfinished. */
  problem = 'it has not started';
  isDone = false;
  #waitsFor: readonly string[] = [];
  readonly #plan: OperatorPlan;
  readonly #deps: OperatorDependencies;

  constructor(plan: OperatorPlan, dependencies: OperatorDependencies) {
    this.#plan = plan;
    this.#deps = dependencies;
  }

  /** Runs all actions, whose times are relative to `startMs`. */
  async run(startMs: number): Promise<void> {
    for (const act of this.#plan.acts) {
      await this.#pause(startMs + act.atMs - this.#nowMs);
      await this.#execute(act);
    }
    this.isDone = true;
  }

  async #execute(act: OperatorAct): Promise<void> {
    const { notify } = this.#deps;
    const name = textOf(act);
    notify(`${this.#plan.name} wants to ${name}`);
    const untilMs = this.#nowMs + (act.timeoutMs ?? Number.POSITIVE_INFINITY);
    while (this.#nowMs < untilMs) {
      const status = await this.#status();
      const progress = status === undefined ? 'under-way' : progressOf(act, status);
      if (progress === 'reached') {
        notify(`${this.#plan.name}: ${name} is done`);
        return;
      }
      if (progress === 'to-do' && (await this.#attempt(act, name))) return;
      await this.#pause(this.#deps.random.between(pauseMs.least, pauseMs.most));
    }
  }

  async #status(): Promise<ClusterStatus | undefined> {
    const response = await this.#connection.clusterStatus({ timeoutMs });
    if (response.kind === 'failed') return undefined;
    const { status } = response.response;
    this.#waitsFor = status?.waitsFor ?? [];
    if (this.#waitsFor.length > 0) this.problem = this.#waitsFor.join('; ');
    return status;
  }

  /** Returns true if the action is finished. */
  async #attempt(act: OperatorAct, name: string): Promise<boolean> {
    const connection = this.#connection;
    switch (act.kind) {
      case 'abort': {
        const response = await connection.abortChange({ lost: [] }, { timeoutMs });
        return (
          !this.#hasFailed(name, response) ||
          response.kind !== 'failed' ||
          response.code === failedPrecondition
        );
      }
      case 'create-bucket': {
        const settings = {};
        const response = await connection.createBucket({ name: act.name, settings }, { timeoutMs });
        // An earlier attempt may have succeeded although its response was lost.
        const exists = response.kind === 'failed' && response.message.endsWith('already exists');
        return !this.#hasFailed(name, response) || exists;
      }
      case 'copies':
      case 'region-copies': {
        const settings =
          act.kind === 'copies'
            ? { replication: String(act.copies) }
            : { copies: regionCopiesText(act.copies), ...levelsFor(act.bucket) };
        const response = await connection.updateBucket({ name: act.bucket, settings }, { timeoutMs });
        return (
          !this.#hasFailed(name, response) && response.kind === 'answered' && !response.response.isCopied
        );
      }
      default: {
        for (const node of joiningOf(act)) this.#deps.turnOn(node);
        const planned = await connection.planChange(changeRequestOf(act), { timeoutMs });
        if (this.#hasFailed(`plan to ${name}`, planned) || planned.kind === 'failed') {
          // The change in progress may be waiting for the lost node.
          if (act.kind === 'replace' && act.lost && this.#waitsForUnreachable(act.node))
            this.#hasFailed(
              'finish the change without the lost node',
              await connection.abortChange({ lost: [act.node] }, { timeoutMs }),
            );
          return false;
        }
        const planId = planned.response.plan?.id ?? '';
        // Sometimes apply the plan through another node, because members share their plans.
        const by = this.#deps.random.percent(70) ? connection : this.#connection;
        this.#hasFailed(name, await by.applyChange({ planId }, { timeoutMs }));
        return false;
      }
    }
  }

  #waitsForUnreachable(machine: string): boolean {
    const suffix = ' cannot be reached';
    return this.#waitsFor.some(
      (wait) => wait.endsWith(suffix) && machineOf(wait.replace(suffix, '')) === machine,
    );
  }

  #hasFailed(what: string, response: CallResult<object>): boolean {
    if (response.kind === 'answered') {
      this.#deps.notify(`${this.#plan.name}: ${what}: accepted`);
      return false;
    }
    this.problem = response.message;
    this.#deps.notify(`${this.#plan.name}: ${what}: ${response.message}`);
    return true;
  }

  get #connection(): ClientConnection {
    return this.#deps.random.pick(this.#deps.connections);
  }

  get #nowMs(): number {
    return this.#deps.env.clock.monotonicMs();
  }

  #pause(ms: number): Promise<void> {
    if (ms <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#deps.env.timers.after(ms, resolve);
    });
  }
}

const failedPrecondition = 9;

function joiningOf(act: OperatorAct): readonly string[] {
  if (act.kind === 'add-region') return act.nodes;
  return act.kind === 'add' ? [act.node] : act.kind === 'replace' ? [act.by] : [];
}

/** A bucket that gains its second region must state its default levels. The clients rely on QUORUM. */
function levelsFor(bucket: string): Record<string, string> {
  return bucket === linearizableBucket.name ? {} : { read_level: 'quorum', write_level: 'quorum' };
}

function changeRequestOf(act: OperatorAct): PlanChangeRequest {
  const nothing = PlanChangeRequest.create();
  switch (act.kind) {
    case 'add':
      return { ...nothing, add: [act.node] };
    case 'remove':
      return { ...nothing, remove: [act.node] };
    case 'replace':
      return {
        ...nothing,
        replace: [{ oldId: act.node, newId: act.by }],
        lost: act.lost ? [act.node] : [],
        confirm: act.lost ? clusterId : '',
      };
    case 'weight':
      return { ...nothing, weights: { [act.node]: act.weight } };
    case 'name-region':
      return { ...nothing, nameRegion: act.region };
    case 'add-region': {
      const copies = Object.fromEntries(
        Object.entries(act.copies).map(([bucket, regions]) => [bucket, { regions }]),
      );
      return { ...nothing, add: [...act.nodes], copies, level: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM };
    }
    case 'remove-region':
      return {
        ...nothing,
        removeRegions: [act.region],
        regionsLost: act.lost,
        confirm: act.lost ? clusterId : '',
      };
    default:
      return nothing;
  }
}

function progressOf(act: OperatorAct, { members, change }: ClusterStatus): Progress {
  const isRunning = change?.state === ClusterChange_State.STATE_RUNNING;
  const stateOf = (node: string): MemberState =>
    members.find(({ id }) => machineOf(id) === machineOf(node))?.state ??
    MemberState.MEMBER_STATE_UNSPECIFIED;
  const after = (isReached: boolean, isOnItsWay: boolean): Progress =>
    isReached && !isRunning ? 'reached' : isReached || isOnItsWay ? 'under-way' : 'to-do';
  const isIn = (node: string): boolean =>
    isOneOf(stateOf(node), MemberState.MEMBER_STATE_MEMBER, MemberState.MEMBER_STATE_LEAVING);
  switch (act.kind) {
    case 'add':
    case 'add-region': {
      const state = stateOf(joiningOf(act)[0] as string);
      return after(state === MemberState.MEMBER_STATE_MEMBER, state === MemberState.MEMBER_STATE_JOINING);
    }
    case 'name-region':
      return after(
        members.some(({ id, region }) => isIn(id) && region === act.region),
        false,
      );
    case 'remove-region':
      return after(!members.some(({ id, region }) => isIn(id) && region === act.region), isRunning);
    case 'remove':
      return after(
        isOneOf(stateOf(act.node), MemberState.MEMBER_STATE_UNSPECIFIED, MemberState.MEMBER_STATE_WAITING),
        stateOf(act.node) === MemberState.MEMBER_STATE_LEAVING,
      );
    case 'replace':
      return after(!isIn(act.node), stateOf(act.node) === MemberState.MEMBER_STATE_LEAVING);
    case 'weight': {
      const member = members.find(({ id }) => machineOf(id) === act.node);
      return after(member === undefined || member.weight === act.weight, isRunning);
    }
    case 'create-bucket':
      return 'to-do';
    case 'copies':
    case 'region-copies':
      return change?.buckets.some(({ name }) => name === act.bucket) === true ? 'under-way' : 'to-do';
    case 'abort':
      return isRunning ? 'to-do' : 'reached';
  }
}

function textOf(act: OperatorAct): string {
  switch (act.kind) {
    case 'replace':
      return `replace ${act.node} with ${act.by}${act.lost ? ', which is lost' : ''}`;
    case 'weight':
      return `set the weight of ${act.node} to ${act.weight}`;
    case 'create-bucket':
      return `create bucket ${act.name}`;
    case 'copies':
      return `have ${act.copies} copies in bucket ${act.bucket}`;
    case 'name-region':
      return `name the region ${act.region}`;
    case 'add-region':
      return `add a region with ${act.nodes.join(', ')}`;
    case 'region-copies':
      return `have the copies ${regionCopiesText(act.copies)} in bucket ${act.bucket}`;
    case 'remove-region':
      return `remove the region ${act.region}${act.lost ? ', which is lost' : ''}`;
    case 'abort':
      return 'abort';
    default:
      return `${act.kind} ${act.node}`;
  }
}

function isOneOf(state: MemberState, ...states: readonly MemberState[]): boolean {
  return states.includes(state);
}
