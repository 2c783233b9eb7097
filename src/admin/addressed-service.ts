/** Makes the methods that describe the responding node describe the call's subject instead (member-requests.ts). */

import { invalid } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type {
  GetHotSpotsRequest,
  MeasureDivergenceRequest,
  MeasureDivergenceResponse,
} from '../gen/kindred/v1/diagnostic.ts';
import { nodeHeader } from '../grpc-server/incoming-call.ts';
import type { Call, MethodDefinition, Service } from '../grpc-server/service.ts';
import { hotSpotsLimit, hotSpotsMax, sampleSize } from './diagnostic-service.ts';
import { machineDivergence, machineHotSpots } from './machine-results.ts';
import type { MemberRequests } from './member-requests.ts';

/** Runs a method on a machine's shards and combines their responses. */
type ForMachine = (
  request: never,
  shards: { readonly up: readonly NodeId[]; readonly down: readonly NodeId[] },
  ask: <Response>(node: NodeId, request: unknown) => Promise<Response>,
) => Promise<unknown>;

/**
 * The handlers of these methods may use nothing of their call but its deadline. A method without a function describes one node, so at
 * a machine's port, it describes the shard that responds.
 */
const methods: ReadonlyMap<string, ForMachine | undefined> = new Map<string, ForMachine | undefined>([
  ['getTopology', undefined],
  ['getNodeStatus', undefined],
  [
    'getHotSpots',
    async (request: GetHotSpotsRequest, { up }, ask) => {
      const limit = hotSpotsLimit(request);
      // A key that is busy on the machine may rank low on each shard.
      return machineHotSpots(
        await Promise.all(up.map((node) => ask<never>(node, { limit: hotSpotsMax }))),
        limit,
      );
    },
  ],
  [
    'measureDivergence',
    async (request: MeasureDivergenceRequest, { up, down }, ask) => {
      const sampleKeys = Math.ceil(sampleSize(request) / (up.length + down.length));
      const parts = up.map((node) => ask<MeasureDivergenceResponse>(node, { ...request, sampleKeys }));
      const missing = down.map((node) => ({
        sampled: 0,
        divergent: 0,
        unknown: sampleKeys,
        oldestDivergence: undefined,
        unansweredBy: [node],
      }));
      return machineDivergence([...(await Promise.all(parts)), ...missing]);
    },
  ],
]);

export function addressed(service: Service, members: MemberRequests): Service {
  const handlers = Object.entries(service.handlers).map(([name, handle]) => {
    if (!methods.has(name)) return [name, handle];
    const forMachine = methods.get(name);
    const ask = members.define(service.definition.methods[name] as MethodDefinition, (request, deadlineMs) =>
      handle(request, { deadlineMs }),
    );
    const addressedHandler = async (request: never, call: Call): Promise<unknown> => {
      if (forMachine === undefined && call.node === undefined) return await handle(request, call);
      const { id, members: ids } = members.subjectOf(call);
      const [first] = ids as [NodeId];
      if (first === id) return await ask(first, request, call.deadlineMs);
      if (forMachine === undefined)
        throw invalid(nodeHeader, `must name one node, such as the shard ${first}`);
      const down = ids.filter(members.isFailed);
      // If the whole machine is down, ask anyway, so that the call fails with the reason.
      const up = down.length === ids.length ? ids : ids.filter((node) => !down.includes(node));
      return await forMachine(request, { up, down }, (node, part) => ask(node, part, call.deadlineMs));
    };
    return [name, addressedHandler];
  });
  return { ...service, handlers: Object.fromEntries(handlers) };
}
