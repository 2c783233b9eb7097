/** Enforces the permissions that each method requires. Authentication and role lookup happen elsewhere. */

import type { Failure } from '../core/failure.ts';
import type { Permission } from '../core/permission.ts';
import { callerAt } from '../tls/connection-caller.ts';
import type { CallerRights, PresentedCredentials } from './core/caller-rights.ts';
import type { IncomingCall } from './incoming-call.ts';

export interface CallerAccess {
  /** Verifies the header so that `rightsOf` can identify the caller. Returns undefined if there is nothing to wait for. */
  verify(authorization: string | undefined): Promise<void> | undefined;
  rightsOf(shown: PresentedCredentials): CallerRights;
}

/** The parts of a call that identify its caller. */
export type CallCredentials = Pick<IncomingCall, 'shown' | 'connection'>;

const lastCredentials = new WeakMap<object, IncomingCall['shown']>();

/** Reuses a connection's credentials, so that a header that differs on every call doesn't cause the token to be checked again. */
export function credentialsOf(connection: object, authorization: string | undefined): IncomingCall['shown'] {
  const last = lastCredentials.get(connection);
  if (last !== undefined && last.authorization === authorization) return last;
  const shown = { authorization };
  lastCredentials.set(connection, shown);
  return shown;
}

/** Calls `goOn` once the caller is identified. This happens synchronously unless a new external token must be verified. */
export function whenVerified(
  access: CallerAccess | undefined,
  { shown }: Pick<IncomingCall, 'shown'>,
  goOn: () => void,
): void {
  const verifying = access?.verify(shown.authorization);
  if (verifying === undefined) goOn();
  else void verifying.then(goOn);
}

/** Returns the caller's rights. Calls with the same headers on one connection share the result. */
export function rightsOf(
  access: CallerAccess | undefined,
  { shown, connection }: CallCredentials,
): CallerRights | undefined {
  if (access === undefined) return undefined;
  shown.rights ??= access.rightsOf({
    authorization: shown.authorization,
    certificate: callerAt(connection),
    address: addressAt(connection),
  });
  return shown.rights;
}

/** Returns the remote address of an HTTP/2 connection, or undefined if the connection is closed. */
export function addressAt(connection: object): string | undefined {
  return (connection as { readonly socket?: { readonly remoteAddress?: string } }).socket?.remoteAddress;
}

/** Returns a failure if the caller may not make this request. `reported` is passed to `CallerRights.rejection`. */
export function rejectionOf<Request>(
  permission: Permission<Request>,
  request: Request,
  rights: CallerRights | undefined,
  reported?: Set<string>,
): Failure | undefined {
  if (rights === undefined || typeof permission === 'string') return undefined;
  const other = permission.or?.(request);
  if (other !== undefined && rights.holds(other.verb, other.target)) return undefined;
  const { verb, also } = permission;
  const target = permission.on(request);
  const rejection = rights.rejection(verb, target, reported);
  return rejection === undefined && also !== undefined ? rights.rejection(also, target, reported) : rejection;
}
