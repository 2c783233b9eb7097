/** Checks the permissions that each method demands of its callers. Other files decide who the caller is and what it may do. */

import type { CallerRights, ShownCredentials } from '../core/access/caller-rights.ts';
import type { Permission } from '../core/access/permission.ts';
import type { Failure } from '../core/coordinator/failure.ts';
import { callerAt } from '../tls/connection-caller.ts';
import type { IncomingCall } from './incoming-call.ts';

export interface CallerAccess {
  /** Resolves when `rightsOf` can tell who sent this header. `undefined`: it already can. */
  verify(authorization: string | undefined): Promise<void> | undefined;
  rightsOf(shown: ShownCredentials): CallerRights;
}

/** Lets a call go on when its caller is known. That is at once, except for new tokens of another issuer. */
export function whenVerified(
  access: CallerAccess | undefined,
  { shown }: Pick<IncomingCall, 'shown'>,
  goOn: () => void,
): void {
  const verifying = access?.verify(shown.authorization);
  if (verifying === undefined) goOn();
  else void verifying.then(goOn);
}

/** What the caller of this call may do. Calls with the same headers on a connection share the answer. */
export function rightsOf(
  access: CallerAccess | undefined,
  { shown, connection }: IncomingCall,
): CallerRights | undefined {
  if (access === undefined) return undefined;
  shown.rights ??= access.rightsOf({
    authorization: shown.authorization,
    certificate: callerAt(connection),
    address: addressAt(connection),
  });
  return shown.rights;
}

/** The address of the other end of an HTTP/2 connection. `undefined`: the connection is gone. */
export function addressAt(connection: object): string | undefined {
  return (connection as { readonly socket?: { readonly remoteAddress?: string } }).socket?.remoteAddress;
}

/** Why the caller may not make this request. `reported`: see `CallerRights.refusal`. */
export function rejectionOf<Request>(
  permission: Permission<Request>,
  request: Request,
  rights: CallerRights | undefined,
  reported?: Set<string>,
): Failure | undefined {
  if (rights === undefined || typeof permission === 'string') return undefined;
  const { verb, also } = permission;
  const target = permission.on(request);
  const rejection = rights.refusal(verb, target, reported);
  return rejection === undefined && also !== undefined ? rights.refusal(also, target, reported) : rejection;
}
