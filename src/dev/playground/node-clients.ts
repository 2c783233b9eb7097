/** Long-lived gRPC connections to the nodes, which use the same identity as the prompt. */

import type { ClusterClient, Node } from '../../cli/client/client.ts';
import { portsOf } from '../../supervisor/port-plan.ts';
import { HOST } from '../node-flags.ts';
import type { PromptClient } from '../prompt-client.ts';

export class NodeClients {
  readonly #prompt: PromptClient;
  readonly #portBase: number;
  #client: ClusterClient | undefined;

  constructor(prompt: PromptClient, portBase: number) {
    this.#prompt = prompt;
    this.#portBase = portBase;
  }

  /** Makes a call through one node, without failover. Throws CallFailure. */
  async at<Response>(
    id: string,
    access: 'read' | 'write',
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> {
    const endpoint = `${HOST}:${portsOf(id, this.#portBase).client}`;
    if (this.#client === undefined) {
      const client = await this.#prompt.connect();
      // If a concurrent call has already created a client, discard this one. It holds no resources, because a
      // client doesn't connect until its first call.
      this.#client ??= client;
    }
    return await this.#client.at(endpoint, access === 'write', ask);
  }

  close(): void {
    this.#client?.close();
  }
}
