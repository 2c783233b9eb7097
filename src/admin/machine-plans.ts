/**
 * Two connections to a machine can reach different shards, and gossip takes seconds to spread a plan or leaves out a large one. The
 * shard that is told to apply a plan therefore fetches it from the others.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { MessageType } from '../grpc-server/service.ts';
import type { PlannedChanges } from '../reconfiguration/admin/planned-changes.ts';
import type { MemberRequests } from './member-requests.ts';

export type FetchPlan = (planId: string) => Promise<void>;

interface PlanDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly members: MemberRequests;
  readonly plans: PlannedChanges;
}

const text: MessageType<string> = {
  encode: (value) => ({ finish: () => Buffer.from(value) }),
  decode: (bytes) => Buffer.from(bytes).toString(),
};
const fetchMs = 1_000;

export function planFetcher({ env, layout, members, plans }: PlanDependencies): FetchPlan {
  const ask = members.define({ name: 'FindPlan', requestType: text, responseType: text }, async (planId) =>
    JSON.stringify(plans.find(planId, layout.map) ?? null),
  );
  return async (planId) => {
    const { machine } = layout.self;
    if (machine === undefined || plans.find(planId, layout.map) !== undefined) return;
    const deadlineMs = env.clock.monotonicMs() + fetchMs;
    const asking = (members.find(machine)?.members ?? []).map((shard) => ask(shard, planId, deadlineMs));
    // If the shard with the plan doesn't respond, ApplyChange reports an unknown plan and advises another attempt.
    for (const result of await Promise.allSettled(asking))
      if (result.status === 'fulfilled') plans.adopt(result.value, layout.map);
  };
}
