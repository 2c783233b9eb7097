/** Makes the methods that describe the responding node describe the call's subject instead (member-requests.ts). */

import { invalid } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import type {
  GetHotSpotsRequest,
  GetHotSpotsResponse,
  MeasureDivergenceRequest,
  MeasureDivergenceResponse,
} from '../gen/kindred/v1/diagnostic.ts';
import { nodeHeader } from '../grpc-server/incoming-call.ts';
import type { Call, MethodDefinition, Service } from '../grpc-server/service.ts';
import { hotSpotsLimit, hotSpotsMax, sampleSize } from './diagnostic-service.ts';
import { machineDivergence, machineHotSpots } from './machine-results.ts';
import type { MemberRequests, ShardResponses } from './member-requests.ts';
import { readableHotSpots } from './readable-keys.ts';

/** Runs a method on a machine's shards and combines their responses. */
type ForMachine = (
  request: never,
  shards: number,
  askAll: <Response>(request: unknown) => Promise<ShardResponses<Response>>,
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
    async (request: GetHotSpotsRequest, _, askAll) => {
      const limit = hotSpotsLimit(request);
      // A key that is busy on the machine may rank low on each shard.
      const { responses } = await askAll<GetHotSpotsResponse>({ limit: hotSpotsMax });
      return machineHotSpots(responses, limit);
    },
  ],
  [
    'measureDivergence',
    async (request: MeasureDivergenceRequest, shards, askAll) => {
      const sampleKeys = Math.ceil(sampleSize(request) / shards);
      const { responses, missing } = await askAll<MeasureDivergenceResponse>({ ...request, sampleKeys });
      const unknown = missing.map((node) => ({
        sampled: 0,
        divergent: 0,
        unknown: sampleKeys,
        oldestDivergence: undefined,
        unansweredBy: [node],
      }));
      return machineDivergence([...responses, ...unknown]);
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
      const subject = members.subjectOf(call);
      const [first] = subject.members as [NodeId];
      if (first === subject.id) return await ask(first, request, call.deadlineMs);
      if (forMachine === undefined)
        throw invalid(nodeHeader, `must name one node, such as the shard ${first}`);
      return await forMachine(request, subject.members.length, (part) =>
        members.askAll(subject, call.deadlineMs, (node, untilMs) => ask(node, part, untilMs)),
      );
    };
    if (name !== 'getHotSpots') return [name, addressedHandler];
    // Only this node knows the caller.
    return [
      name,
      async (request: never, call: Call) =>
        readableHotSpots((await addressedHandler(request, call)) as GetHotSpotsResponse, call),
    ];
  });
  return { ...service, handlers: Object.fromEntries(handlers) };
}
