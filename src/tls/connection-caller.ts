import type { Socket } from 'node:net';
import type { Caller } from './core/caller.ts';

/** The caller is stored as a socket property, not in a WeakMap, because node:http2 exposes its sockets only through a proxy. */
const callerMark = Symbol('caller');
type Marked = Socket & { [callerMark]?: Caller };

export function markCaller(socket: Socket, caller: Caller): void {
  (socket as Marked)[callerMark] = caller;
}

/** Returns the subject of an HTTP/2 connection's client certificate, if it presented one. */
export function callerAt(connection: object): Caller | undefined {
  return (connection as { readonly socket?: Marked }).socket?.[callerMark];
}
