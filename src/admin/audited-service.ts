/** Records administrative calls in the audit log. */

import type { AuditLog } from '../access/audit-log.ts';
import { OperationError } from '../core/failure.ts';
import type { Call, Service } from '../grpc-server/service.ts';

/** Calls that require one of these verbs are audited. `delete` covers only range deletions. A Delete is audited as a write. */
const auditedPermissions: ReadonlySet<string> = new Set(['operate', 'administer', 'delete']);

export function audited(service: Service, audit: Pick<AuditLog, 'record'> | undefined): Service {
  if (audit === undefined) return service;
  const handlers = Object.entries(service.handlers).map(([name, handle]) => {
    const permission = service.permissions[name];
    const method = service.definition.methods[name];
    if (typeof permission !== 'object' || !auditedPermissions.has(permission.verb) || method === undefined)
      return [name, handle];
    const auditedHandler = async (request: unknown, call: Call): Promise<unknown> => {
      const identity = call.rights?.describe().identity ?? '';
      const event = {
        event: 'administration',
        method: method.name,
        identity,
        request: shown(request),
        ...(call.node !== undefined && { addressedTo: call.node }),
      } as const;
      try {
        const response = await handle(request, call);
        const { operation } = response as { readonly operation?: { readonly id: string } };
        const isStart = operation !== undefined && method.name.startsWith('Start');
        audit.record(
          isStart ? { ...event, outcome: 'started', operation: operation.id } : { ...event, outcome: 'done' },
        );
        return response;
      } catch (error) {
        audit.record({ ...event, outcome: mayTakeEffect(error) ? 'unknown' : 'failed' });
        throw error;
      }
    };
    return [name, auditedHandler];
  });
  return { ...service, handlers: Object.fromEntries(handlers) };
}

/** A change of the cluster map can still be chosen after its call has failed. */
function mayTakeEffect(error: unknown): boolean {
  if (!(error instanceof OperationError)) return false;
  const { failure } = error;
  if (failure.kind === 'change-rejected') return failure.mayFollow === true;
  return 'outcome' in failure && failure.outcome === 'unknown';
}

/** Returns the request in readable form, without token hashes. */
function shown(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (Array.isArray(value)) return value.map(shown);
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value).filter(([name]) => name !== 'hash');
  return Object.fromEntries(fields.map(([name, field]) => [name, shown(field)]));
}
