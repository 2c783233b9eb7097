/**
 * Authenticates each call from its headers, before its request is read. A caller without valid credentials may use only the methods
 * that need no permission, such as health checks. Its requests must be small, and all such calls share a small part of the node's
 * memory.
 */

import type { Socket } from 'node:net';
import type { StatusObject } from '@grpc/grpc-js';
import { MemoryShare } from '../core/admission/memory-share.ts';
import type { Failure } from '../core/failure.ts';
import { type Slot, slotOf } from '../env/connection-slots.ts';
import { errorCodes, initialWindow } from '../http2/frame.ts';
import { failCallSpan, startCallSpan } from './call-span.ts';
import { type CallCredentials, rightsOf } from './caller-access.ts';
import type { HandlerParts } from './handlers/handler-parts.ts';
import type { CallHeaders } from './incoming-call.ts';
import type { Route } from './routes.ts';
import { pushbackTrailer } from './status.ts';

/** A gRPC call whose request the transport has not started to read. */
export interface UnreadCall extends CallHeaders {
  readonly path: string;
  readonly isCompressed: boolean;
  readonly stream: { readonly closed: boolean; close(code: number): void };
  serve(meter?: CallMeter): void;
  /**
   * Reads the request without serving the call. `done` receives undefined if the request is incomplete or exceeds the initial flow
   * control window.
   */
  peek(done: (request: Buffer | undefined) => void): void;
  fail(status: StatusObject): void;
}

/** Tracks the memory of an unauthenticated call. */
export interface CallMeter {
  /** Counts bytes of the request, and resets the stream if there are too many. */
  received(bytes: number): void;
  over(): void;
}

export const unauthenticatedRequestBytesMax: number = 16 * 1024;
/** Calls are charged in whole units, so that all small calls are equal and the oldest one is evicted first. */
const unitBytes = 8 * 1024;
/** The size of the unread responses that a reflection stream can hold. */
const duplexBytes = 1024 * 1024;
/** The limit on calls that wait for a JWT to be verified. Each one can buffer its initial flow control window. */
const waitingMax = 1_024;

type Parts = Pick<HandlerParts, 'access' | 'failures' | 'admission' | 'rules' | 'tracer' | 'clock'>;

export class CallAuthenticator {
  readonly #parts: Parts;
  readonly #routes: ReadonlyMap<string, Route>;
  /** The memory of unauthenticated calls. Each call is represented by the function that evicts it. */
  readonly #memory: MemoryShare<() => void>;
  /** The calls that wait for a JWT to be verified, oldest first. */
  readonly #waiting = new Map<UnreadCall, Promise<void>>();
  readonly #verifications = new WeakSet<Promise<void>>();

  constructor(parts: Parts, routes: ReadonlyMap<string, Route>) {
    this.#parts = parts;
    this.#routes = routes;
    this.#memory = new MemoryShare(parts.admission.unauthenticatedBytesMax);
  }

  /** Returns true if the caller's credentials are known to be valid, or if it needs none. */
  isAuthenticated(call: CallCredentials): boolean {
    return rightsOf(this.#parts.access, call)?.isAuthenticated ?? true;
  }

  /** Like `isAuthenticated`, but also lets an authenticated caller's connection keep its slot. */
  authenticate(call: CallCredentials): boolean {
    if (!this.isAuthenticated(call)) return false;
    slotAt(call)?.authenticate();
    return true;
  }

  /** Returns the status of a call that needs credentials and has no valid ones. */
  rejection(path: string, call: CallHeaders): StatusObject | undefined {
    const route = this.#routes.get(path);
    const failure = route && this.#failureOf(route, call);
    return route && failure && this.#report(route, failure, call);
  }

  #failureOf({ method }: Route, call: CallHeaders): Failure | undefined {
    if (method.permission === 'none' || this.isAuthenticated(call)) return undefined;
    return this.#parts.rules.rejection(method, call, rightsOf(this.#parts.access, call));
  }

  /** Counts and traces a rejected call as its handler would have, and returns its status. */
  #report({ method, type }: Route, failure: Failure, call: CallHeaders, request?: Buffer): StatusObject {
    const { failures, tracer, clock } = this.#parts;
    const status = failures.reject(method, failure, call, request);
    if (type === 'bidi') return status;
    // An unread write may have a request ID. Allowing a retry is safe, because nodes reject automatic retries that have none.
    if (request === undefined && failure.kind === 'overloaded')
      status.metadata.set(pushbackTrailer, String(failure.retryAfterMs));
    if (!method.alwaysOn)
      failCallSpan(startCallSpan(tracer, method.fullName, call, clock.monotonicMs()), status);
    return status;
  }

  /** Serves or rejects a call for which `authenticate` returned false. If the call has a new JWT, verifies that first. */
  screen(call: UnreadCall): void {
    const verification = this.#parts.access?.verify(call.shown.authorization);
    if (verification === undefined) {
      this.#decide(call);
      return;
    }
    this.#waiting.set(call, verification);
    const [oldest = call] = this.#waiting.keys();
    // The oldest call's token is still unverified, so that call fails with a retryable error.
    if (this.#waiting.size > waitingMax) this.#decide(oldest);
    this.#decideAfter(verification);
  }

  /** Uses one callback for all calls with the same token, because a callback for each call would keep evicted calls in memory. */
  #decideAfter(verification: Promise<void>): void {
    if (this.#verifications.has(verification)) return;
    this.#verifications.add(verification);
    void verification.then(() => {
      for (const [call, awaited] of this.#waiting) if (awaited === verification) this.#decide(call);
    });
  }

  #decide(call: UnreadCall): void {
    this.#waiting.delete(call);
    if (call.stream.closed) return;
    if (this.authenticate(call)) {
      call.serve();
      return;
    }
    const route = this.#routes.get(call.path);
    const failure = route && this.#failureOf(route, call);
    if (route === undefined || failure === undefined) this.#serveMetered(call);
    else this.#reject(route, failure, call);
  }

  /** Rejects a call. If the retry advice depends on whether the write has a request ID, this method reads the request first. */
  #reject(route: Route, failure: Failure, call: UnreadCall): void {
    let isRejected = false;
    const reject = (request?: Buffer): void => {
      if (isRejected) return;
      isRejected = true;
      this.#memory.release(reject);
      if (!call.stream.closed) call.fail(this.#report(route, failure, call, request));
    };
    const isFinal = failure.kind === 'unauthenticated' && !call.isRetry();
    if (isFinal || !route.method.writes || route.type === 'bidi' || call.isCompressed) reject();
    else {
      this.#charge(reject, call.headerBytes() + initialWindow);
      if (!isRejected) call.peek(reject);
    }
  }

  #charge(evict: () => void, bytes: number): void {
    for (const evictHolder of this.#memory.charge(evict, bytes)) evictHolder();
  }

  #serveMetered(call: UnreadCall): void {
    let requestBytes = 0;
    let chargedBytes = 0;
    const fixedBytes = call.headerBytes() + this.#reservedBytes(call);
    const evict = (): void => {
      // gRPC libraries send no token with the health watch that they open next to a client's authenticated calls.
      if (slotAt(call)?.isAuthenticated !== true) call.stream.close(errorCodes.enhanceYourCalm);
    };
    const received = (bytes: number): void => {
      requestBytes += bytes;
      if (requestBytes > unauthenticatedRequestBytesMax) call.stream.close(errorCodes.enhanceYourCalm);
      const moreBytes = Math.ceil((fixedBytes + requestBytes) / unitBytes) * unitBytes - chargedBytes;
      if (call.stream.closed || moreBytes === 0) return;
      chargedBytes += moreBytes;
      this.#charge(evict, moreBytes);
    };
    call.serve({ received, over: () => this.#memory.release(evict) });
    received(0);
  }

  #reservedBytes({ path, isCompressed }: UnreadCall): number {
    // A few compressed bytes can expand to a whole message, so only a few such calls may be open.
    if (isCompressed) return this.#parts.admission.unauthenticatedBytesMax / 4;
    return this.#routes.get(path)?.type === 'bidi' ? duplexBytes : 0;
  }
}

function slotAt({ connection }: CallCredentials): Slot | undefined {
  return slotOf((connection as { readonly socket?: Socket }).socket);
}
