/** Responds to the heartbeats of peers (`heartbeat.ts`), and runs the indirect probes that they request. */

import type { FrameStream } from '../../env/network.ts';
import { HeartbeatRequest, HeartbeatResponse, type Hello } from '../../gen/kindred/peer/v1/peer.ts';
import { Acceptor, type AcceptorDependencies } from '../../peer-link/acceptor.ts';
import type { Rejection } from '../../peer-link/hello.ts';
import type { DowntimeWitness } from '../core/downtime-witness.ts';
import { type HeartbeatState, probesMax } from './heartbeat.ts';

export interface HeartbeatServerDependencies extends AcceptorDependencies, HeartbeatState {
  /**
   * Probes a node and calls `done` once, asynchronously. Returns false and never calls `done` if this node doesn't monitor `node`.
   */
  readonly probe?: (node: string, done: (reached: boolean) => void) => boolean;
  /** Returns true if this node sends requests to `node`. */
  readonly isUp?: (node: string) => boolean;
  readonly downtimes?: DowntimeWitness;
}

interface Connection {
  readonly stream: FrameStream;
  /** The nodes that are being probed for the caller. */
  readonly probing: Set<string>;
  isWritable: boolean;
}

export class HeartbeatServer {
  readonly acceptor: Acceptor;
  readonly #deps: HeartbeatServerDependencies;

  constructor(deps: HeartbeatServerDependencies) {
    this.acceptor = new Acceptor(deps);
    this.#deps = deps;
  }

  accept(stream: FrameStream): void {
    if (!this.acceptor.accept(stream)) return;
    const connection: Connection = { stream, probing: new Set(), isWritable: true };
    stream.onDrain(() => {
      connection.isWritable = true;
    });
    stream.onFrame((frame) => this.#receive(connection, frame));
  }

  #receive(connection: Connection, frame: Uint8Array): void {
    const { stream } = connection;
    let request: HeartbeatRequest;
    try {
      request = HeartbeatRequest.decode(frame);
    } catch {
      this.acceptor.close(stream);
      return;
    }
    // Drop requests from a caller that isn't reading its responses. The caller keeps sending heartbeats, so it will get responses
    // again once it resumes reading.
    if (!connection.isWritable) return;
    const isFirst = this.acceptor.callerOn(stream) === undefined;
    const hello = isFirst
      ? this.acceptor.handshake(stream, request.hello, (caller) => this.#checkStore(caller))
      : undefined;
    const caller = this.acceptor.callerOn(stream);
    const isDown = caller !== undefined && this.#deps.isUp?.(caller.nodeId) === false;
    const { env, downtimes } = this.#deps;
    const { sequence, running } = request;
    const unstopped =
      caller && running && downtimes?.heard(caller, running, isFirst, env.clock.monotonicMs());
    this.#respond(connection, { sequence, hello, callerDown: isDown || undefined, unstopped });
    if (caller === undefined) {
      this.acceptor.close(stream);
      return;
    }
    this.#deps.witness?.heard(caller, request.storedMark);
    this.#deps.marks?.heard(caller, request.storedMark);
    this.#deps.onMark?.(caller, request.storedMark);
    for (const node of request.probe.slice(0, probesMax)) this.#probe(connection, node);
  }

  #checkStore(caller: Hello): Rejection | undefined {
    const outdated = this.#deps.outdated?.(caller);
    const setBack = this.#deps.witness?.setBack(caller);
    const rejection = outdated ?? setBack;
    if (rejection === undefined) return undefined;
    return { refusal: rejection, outdated: outdated !== undefined, setBack: setBack !== undefined };
  }

  #probe(connection: Connection, node: string): void {
    const { stream, probing } = connection;
    if (probing.has(node) || probing.size >= probesMax) return;
    const hasStarted = this.#deps.probe?.(node, (reachable) => {
      probing.delete(node);
      if (connection.isWritable && this.acceptor.callerOn(stream) !== undefined)
        this.#respond(connection, { probed: [{ nodeId: node, reachable }] });
    });
    // A probe that didn't start never calls back, so it must not count as in flight.
    if (hasStarted) probing.add(node);
  }

  #respond(connection: Connection, fields: Partial<HeartbeatResponse>): void {
    const { env, hybridMicros, storedMark, clusterTime } = this.#deps;
    const frame = HeartbeatResponse.encode({
      sequence: 0,
      answeredAt: hybridMicros(),
      hello: undefined,
      storedMark: storedMark?.() ?? 0,
      probed: [],
      wallClock: env.clock.wallMicros(),
      reachedTime: clusterTime?.reachedMicros(),
      ...fields,
    }).finish();
    connection.isWritable = connection.stream.send(frame);
  }
}
