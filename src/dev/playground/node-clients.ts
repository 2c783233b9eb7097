/** Long-lived gRPC connections to the nodes, which use the same identity as the prompt. */

import {
  GetRequest,
  type GetResponse,
  KeyValueServiceDefinition,
  PutRequest,
  type PutResponse,
} from '../../gen/kindred/v1/kv.ts';
import { LocateRequest, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { ConsistencyLevel } from '../../gen/kindred/v1/types.ts';
import { portsOf } from '../../supervisor/port-plan.ts';
import type { ClusterClient, Node } from '../../toolkit/client/client.ts';
import { HOST } from '../node-flags.ts';
import type { SessionContext } from '../session-context.ts';

/** A key in the default bucket, and the node through which to reach it. */
interface KeyCall {
  readonly node: string;
  readonly key: string;
  /** Default: the bucket's level. */
  readonly consistency?: ConsistencyLevel | undefined;
}

export class NodeClients {
  readonly #context: SessionContext;
  #client: ClusterClient | undefined;

  constructor(context: SessionContext) {
    this.#context = context;
  }

  get({ node, key }: Pick<KeyCall, 'node' | 'key'>): Promise<GetResponse> {
    const request = GetRequest.fromPartial({ key: { key: Buffer.from(key) }, options: {} });
    return this.at(node, 'read', ({ call }) => call(KeyValueServiceDefinition, 'get', request));
  }

  /** Returns the IDs of the key's replicas. */
  async replicasOf({ node, key }: Pick<KeyCall, 'node' | 'key'>): Promise<string[]> {
    const request = LocateRequest.fromPartial({ key: { key: Buffer.from(key) } });
    const { replicas } = await this.at(node, 'read', ({ call }) =>
      call(TopologyServiceDefinition, 'locate', request),
    );
    return replicas.filter(({ home }) => home).map(({ nodeId }) => nodeId);
  }

  /** Stores `value` as JSON. */
  put({ node, key, consistency }: KeyCall, value: unknown, context?: Uint8Array): Promise<PutResponse> {
    const request = PutRequest.fromPartial({
      key: { key: Buffer.from(key) },
      value: { data: Buffer.from(JSON.stringify(value)), contentType: 'application/json' },
      causality: context === undefined ? undefined : { $case: 'context', value: context },
      options: consistency === undefined ? {} : { strength: { $case: 'consistency', value: consistency } },
    });
    return this.at(node, 'write', ({ call }) => call(KeyValueServiceDefinition, 'put', request));
  }

  /** Makes a call through one node, without failover. Throws CallFailure. */
  async at<Response>(
    id: string,
    access: 'read' | 'write',
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> {
    const endpoint = `${HOST}:${portsOf(id, this.#context.flags.portBase).client}`;
    if (this.#client === undefined) {
      const client = await this.#context.client.connect();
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
