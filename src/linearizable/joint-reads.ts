/** Runs the steps of a joint read (core/joint-read.ts) on this node's store and on the nearest suitable peer. */

import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import type { LinearizableRecord } from '../core/linearizable/linearizable-record.ts';
import type { Env, Timer } from '../env/env.ts';
import { endAfter, type Span } from '../observe/tracing/span.ts';
import type { AskedResponse } from '../replica/core/acceptor-query.ts';
import type { RecordPrefetcher } from '../replica/record-prefetcher.ts';
import { shownState } from './acceptors-query.ts';
import { areMajority, type JointStep, jointKeysMax, readJointly } from './core/joint-read.ts';
import type { ShownState } from './core/key-agreement.ts';
import type { KeyCoordinator } from './key-coordinator.ts';
import type { KeyOperation, KeyReport } from './key-operation.ts';
import { type NearAcceptor, nearestAcceptors, type QuorumReadParts, quorumReadMs } from './quorum-read.ts';

export interface JointReadsDependencies extends QuorumReadParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly keyCoordinator: Pick<KeyCoordinator, 'keyOf' | 'needsLeader'>;
  readonly prefetcher: Pick<RecordPrefetcher, 'waitForAll'>;
}

export interface JointRead extends Pick<KeyOperation, 'bucket' | 'deadlineMs' | 'span'> {
  readonly recordKeys: readonly Uint8Array[];
}

export interface JointResult {
  /** In the order of `recordKeys`. */
  readonly states: readonly LinearizableRecord[];
  readonly report: KeyReport;
}

interface Plan {
  readonly keys: readonly AskedKey[];
  readonly own: NearAcceptor;
  readonly peer: NearAcceptor;
  readonly mapVersion: number;
}

export class JointReads {
  readonly #deps: JointReadsDependencies;

  constructor(dependencies: JointReadsDependencies) {
    this.#deps = dependencies;
  }

  /** Resolves with `undefined` if the keys must be read separately. */
  async read(read: JointRead): Promise<JointResult | undefined> {
    const { env, prefetcher } = this.#deps;
    const { recordKeys, deadlineMs } = read;
    const plan = this.#plan(read);
    if (plan === undefined) return undefined;
    const prefetch = prefetcher.waitForAll(recordKeys, deadlineMs);
    if (prefetch !== undefined) await prefetch;
    if (env.clock.monotonicMs() >= deadlineMs) return undefined;
    const span = read.span?.child('read keys');
    return await endAfter(span, this.#run(plan, span));
  }

  #plan({ bucket, recordKeys }: JointRead): Plan | undefined {
    const { self, owners, layout, keyCoordinator } = this.#deps;
    if (recordKeys.length < 2 || recordKeys.length > jointKeysMax) return undefined;
    const keys = recordKeys.map((recordKey) => keyCoordinator.keyOf(recordKey, stableClassOf(bucket)));
    const nearest = nearestAcceptors(this.#deps, keys[0] as AskedKey);
    // If this node's disk is slow, two other acceptors come first, and separate reads can avoid that disk.
    const own = nearest.slice(0, 2).find(({ node }) => node === self);
    if (own === undefined) return undefined;
    const peer = nearest.find(({ store }) =>
      keys.every((key) => areMajority(owners.groupsOf(key), own.store, store)),
    );
    return peer && { keys, own, peer, mapVersion: layout.version };
  }

  async #run(plan: Plan, span: Span | undefined): Promise<JointResult | undefined> {
    const { self, keyCoordinator } = this.#deps;
    const { keys, mapVersion } = plan;
    const steps = readJointly(keys.length, (state, at) =>
      keyCoordinator.needsLeader(keys[at] as AskedKey, state),
    );
    let step = steps.next();
    while (step.done !== true) step = steps.next(await this.#ask(plan, step.value, span));
    return step.value && { states: step.value, report: { acked: 2, coordinator: self, mapVersion } };
  }

  #ask(plan: Plan, step: JointStep, span: Span | undefined): Promise<readonly ShownState[]> {
    const { env, self, client, regions } = this.#deps;
    const { node, store } = step === 'peer-versions' ? plan.peer : plan.own;
    const [key, others] = [plan.keys[0] as AskedKey, plan.keys.slice(1)];
    const query = { kind: 'show', round: 0, isStampEnough: step !== 'own-records', others } as const;
    const waitMs = quorumReadMs + regions.allowanceMs(key);
    return new Promise((resolve) => {
      let isPending = true;
      let timer: Timer | undefined;
      const done = (response: AskedResponse): void => {
        isPending = false;
        timer?.cancel();
        resolve(statesOf(store, response));
      };
      client.ask(node, { key, store, query }, waitMs, done, plan.mapVersion, span);
      // The local store waits for the keys' pending writes, and its disk may hang.
      if (node === self && isPending) timer = env.timers.after(waitMs, () => resolve([]));
    });
  }
}

/** Returns an empty list if the response is unusable. */
function statesOf(store: number, response: AskedResponse): readonly ShownState[] {
  if (response.kind !== 'done') return [];
  const shown = [response, ...(response.others ?? [])];
  const states = shown.map((each) => shownState(store, each));
  return states.every((state) => state !== undefined) ? states : [];
}
