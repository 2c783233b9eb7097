/** Lets the code of `kindred backup` call simulated nodes. */

import type { Endpoints } from '../../../src/backup/any-node.ts';
import type { ErrorDetail } from '../../../src/gen/kindred/v1/types.ts';
import { codeText } from '../../../src/grpc-server/status-code.ts';
import type { ClusterClient, Node } from '../../../src/toolkit/client/client.ts';
import { asFailure, CallFailure, itemFailure } from '../../../src/toolkit/client/failure.ts';

/** Tries the nodes in order, and moves on from one that is unreachable, like `ClusterClient`. Their calls throw CallFailure. */
export function backupEndpoints(nodes: readonly Node[]): Endpoints & Pick<ClusterClient, 'query'> {
  const read: Endpoints['read'] = async (ask) => {
    let failure: CallFailure | undefined;
    for (const node of nodes) {
      const response = await ask(node).catch(asFailure);
      if (!(response instanceof CallFailure)) return response;
      failure = response;
      if (!failure.isEndpointSpecific) break;
    }
    throw failure;
  };
  return {
    read,
    query: (service, method, request) => read((node) => node.call(service, method, request)),
    at: (endpoint, _writes, ask) => ask(nodes.find((node) => node.endpoint === endpoint) as Node),
    *candidates() {
      for (const { endpoint } of nodes) yield endpoint;
    },
  };
}

/** A call without a `detail` got no response from the node. */
export function simulatedFailure(
  { code, message, detail }: { code: number; message: string; detail?: ErrorDetail | undefined },
  endpoint: string,
): CallFailure {
  if (detail !== undefined) return itemFailure({ code, message, detail }, endpoint);
  return new CallFailure({
    message,
    code: codeText(code),
    reason: 'CONNECTION',
    outcome: 'not-a-write',
    endpoint,
  });
}
