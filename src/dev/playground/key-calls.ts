/** Gets and puts of JSON values in the default bucket, through a chosen node. */

import {
  GetRequest,
  type GetResponse,
  KeyValueServiceDefinition,
  PutRequest,
  type PutResponse,
} from '../../gen/kindred/v1/kv.ts';
import type { ConsistencyLevel } from '../../gen/kindred/v1/types.ts';
import type { NodeClients } from './node-clients.ts';

export interface KeyCall {
  readonly node: string;
  readonly key: string;
  /** Default: the bucket's level. */
  readonly consistency?: ConsistencyLevel | undefined;
}

export function getKey(clients: NodeClients, { node, key, consistency }: KeyCall): Promise<GetResponse> {
  const request = GetRequest.fromPartial({ key: { key: Buffer.from(key) }, options: optionsOf(consistency) });
  return clients.at(node, 'read', ({ call }) => call(KeyValueServiceDefinition, 'get', request));
}

export function putKey(
  clients: NodeClients,
  { node, key, consistency }: KeyCall,
  value: unknown,
  context: Uint8Array | undefined,
): Promise<PutResponse> {
  const request = PutRequest.fromPartial({
    key: { key: Buffer.from(key) },
    value: { data: Buffer.from(JSON.stringify(value)), contentType: 'application/json' },
    causality: context === undefined ? undefined : { $case: 'context', value: context },
    options: optionsOf(consistency),
  });
  return clients.at(node, 'write', ({ call }) => call(KeyValueServiceDefinition, 'put', request));
}

function optionsOf(value: ConsistencyLevel | undefined): {
  strength?: { $case: 'consistency'; value: ConsistencyLevel };
} {
  return value === undefined ? {} : { strength: { $case: 'consistency', value } };
}
