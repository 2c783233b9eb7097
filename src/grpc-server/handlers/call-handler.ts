/** The base classes of the handlers, which describe a call and its caller to the services. */

import type { StatusObject } from '@grpc/grpc-js';
import type { Failure } from '../../core/failure.ts';
import type { Span } from '../../observe/tracing/span.ts';
import { callerAt } from '../../tls/connection-caller.ts';
import type { Caller } from '../../tls/core/caller.ts';
import { failCallSpan, startCallSpan } from '../call-span.ts';
import { addressAt, rightsOf } from '../caller-access.ts';
import type { CallerRights } from '../core/caller-rights.ts';
import type {
  IncomingCall,
  IncomingStreamCall,
  IncomingUnaryCall,
  PresentedCredentials,
} from '../incoming-call.ts';
import type { Method } from '../method.ts';
import { evictionProblem } from '../request-memory.ts';
import type { HandlerParts } from './handler-parts.ts';

export const noRequest: Buffer = Buffer.alloc(0);

export class CallHandler<Incoming extends IncomingCall> {
  readonly method: string;
  readonly arrivedMs: number;
  deadlineMs = 0;
  isRetry = false;
  protected readonly parts: HandlerParts;
  protected readonly definition: Method;
  protected readonly incoming: Incoming;

  constructor(parts: HandlerParts, method: Method, incoming: Incoming) {
    this.parts = parts;
    this.definition = method;
    this.incoming = incoming;
    this.method = method.name;
    this.arrivedMs = parts.clock.monotonicMs();
  }

  get connection(): object {
    return this.incoming.connection;
  }

  get caller(): Caller | undefined {
    return callerAt(this.incoming.connection);
  }

  get shown(): PresentedCredentials {
    return this.incoming.shown;
  }

  get address(): string | undefined {
    return addressAt(this.incoming.connection);
  }

  get localPort(): number | undefined {
    return (this.incoming.connection as { readonly socket?: { readonly localPort?: number } }).socket
      ?.localPort;
  }

  get node(): string | undefined {
    return this.incoming.node;
  }

  get rights(): CallerRights | undefined {
    return rightsOf(this.parts.access, this.incoming);
  }
}

/** Handles a call that has exactly one request. */
export class RequestHandler<
  Incoming extends IncomingUnaryCall | IncomingStreamCall,
> extends CallHandler<Incoming> {
  readonly requestBytes: number;
  readonly span: Span | undefined;

  constructor(parts: HandlerParts, method: Method, incoming: Incoming) {
    super(parts, method, incoming);
    this.requestBytes = incoming.request.length;
    this.span = method.alwaysOn
      ? undefined
      : startCallSpan(parts.tracer, method.fullName, incoming, this.arrivedMs);
  }

  protected reject(failure: Failure): void {
    this.fail(this.parts.failures.reject(this.definition, failure, this.incoming, this.incoming.request));
  }

  rejectFull(): void {
    this.reject(this.parts.failures.overloaded(evictionProblem));
  }

  /** Ends the call at once. */
  protected fail(failure: StatusObject): void {
    failCallSpan(this.span, failure);
    // The transport keeps the call until the client has read the status.
    this.incoming.request = noRequest;
    this.incoming.fail(failure);
  }
}
