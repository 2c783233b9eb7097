/**
 * The variant of Get that an export uses to read a linearizable key. If members have been removed from one of
 * the key's once-sets, the leader appends a second version that holds the key's encoded content. Clients
 * never see that version.
 */

import type { Fields } from '../core/crdt/fields.ts';
import { decodeContent } from '../core/linearizable/key-content.ts';
import type { GetResponse } from '../gen/kindred/v1/kv.ts';
import { Version } from '../gen/kindred/v1/types.ts';
import { readRequest } from '../linearizable/core/key-request.ts';
import { removalsOf } from './core/removed-members.ts';
import { stateResponse } from './linearizable/linearizable-reads.ts';
import type { ClientOperation } from './operation.ts';

export const transferGet: ClientOperation<'get'> = {
  name: 'get',
  kind: 'read',
  verb: 'read',
  async execute(request, run) {
    const key = run.key(request.key);
    const result = await run.node.keyOperations.execute(run.keyOperation(key, readRequest));
    if (result.kind === 'forwarded') return run.forwarded(result);
    if (result.kind === 'written') throw new Error('assertion failed: a read returned a write result');
    const response = stateResponse(result.state, result.report, false, key, run.node);
    const data = result.state.value;
    if (data === undefined || removalsOf(fieldsOf(data)).length === 0) return response;
    const content = Version.create({ body: { $case: 'value', value: { data } } });
    return { ...response, versions: [...response.versions, content] };
  },
};

/** Returns the fields that the leader appended to its response, if any. */
export function appendedFields({ versions: [, content] }: GetResponse): Fields {
  return content?.body?.$case === 'value' ? fieldsOf(content.body.value.data) : [];
}

function fieldsOf(bytes: Uint8Array): Fields {
  const content = decodeContent(bytes);
  return content.kind === 'merged' ? content.fields : [];
}
