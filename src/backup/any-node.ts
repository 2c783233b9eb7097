/** Asks the endpoints in turn for something that a node can confirm only with its peers. */

import type { ClusterClient, Node } from '../toolkit/client/client.ts';
import { asFailure, CallFailure } from '../toolkit/client/failure.ts';

export type Endpoints = Pick<ClusterClient, 'read' | 'candidates' | 'at'>;

/** Like `ClusterClient.read`, but also moves on from a node that responds and is cut off from its peers. Throws CallFailure. */
export async function fromAnyNode<Response>(
  client: Endpoints,
  ask: (node: Node) => Promise<Response>,
): Promise<Response> {
  const asked = new Set<string>();
  try {
    return await client.read((node) => {
      asked.add(node.endpoint);
      return ask(node);
    });
  } catch (error) {
    const failure = asFailure(error);
    for (const endpoint of failure.isTransient ? client.candidates() : []) {
      if (asked.has(endpoint)) continue;
      const response = await client.at(endpoint, false, ask).catch(asFailure);
      if (!(response instanceof CallFailure)) return response;
    }
    throw failure;
  }
}

export function unconfirmed({ endpoint }: Node, message: string): CallFailure {
  return new CallFailure({ message, code: 'UNAVAILABLE', outcome: 'not-a-write', endpoint });
}
