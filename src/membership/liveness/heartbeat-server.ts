/** Answers the heartbeats of peers (`heartbeat.ts`), and checks other nodes for a sign of life when a peer asks for that. */

import type { Env } from '../../env/env.ts';
import type { FrameStream } from '../../env/network.ts';
import { HeartbeatRequest, HeartbeatResponse, type Hello } from '../../gen/kindred/peer/v1/peer.ts';
import { type Admit, rejectionOf } from '../../peer-link/hello.ts';
import type { StoreWitness } from '../store-witness.ts';
import type { StoredMarks } from '../stored-watermarks.ts';
import { probesMax } from './heartbeat.ts';

/** What the answering side needs. */
export interface HeartbeatServerDependencies {
  readonly env: Env;
  /** This node's greeting. */
  readonly hello: () => Hello;
  /** Whether a node is a member now. */
  readonly isMember: (nodeId: string) => boolean;
  /** See `rejectionOf`. */
  readonly admit?: Admit;
  /** Called for every caller whose greeting shows that it must not talk to this node. */
  readonly onMismatch?: (hello: Hello) => void;
  /** This node's hybrid clock, in microseconds. */
  readonly hybridMicros: () => number;
  /** What is known about the stores of the peers. */
  readonly witness?: StoreWitness;
  /** Why a caller's store is older than what has been forgotten here. `undefined`: it is not. */
  readonly outdated?: (caller: Hello) => string | undefined;
  /** Notes the marks that callers send. */
  readonly marks?: StoredMarks;
  /** The mark that this node's store holds on stable storage. 0: there is no store. */
  readonly storedMark?: () => number;
  /**
   * Asks a node for a sign of life, and calls back once, later. Returns false if this node does not listen to that node. Then it
   * never calls back. Default: no node is ever asked.
   */
  readonly probe?: (node: string, done: (reached: boolean) => void) => boolean;
}

/** Bounds of the answering side. */
export interface HeartbeatServerOptions {
  /** A peer must send its greeting within this time. Default 3 s. */
  readonly helloTimeoutMs?: number;
  /** The most streams at once, greeted or not. Default 4,096. */
  readonly streamsMax?: number;
}

/** Answers the heartbeats of peers. */
export class HeartbeatServer {
  readonly #dependencies: HeartbeatServerDependencies;
  readonly #options: Required<HeartbeatServerOptions>;
  /** For each stream, the node that greeted on it. `undefined`: none has yet. */
  readonly #streams = new Map<FrameStream, string | undefined>();
  #malformedFrames = 0;

  constructor(dependencies: HeartbeatServerDependencies, options: HeartbeatServerOptions = {}) {
    this.#dependencies = dependencies;
    this.#options = { helloTimeoutMs: 3_000, streamsMax: 4_096, ...options };
  }

  /** Invalid frames. Each of them ended its stream. */
  get malformedFrames(): number {
    return this.#malformedFrames;
  }

  /** Takes a `control` stream that the network accepted. */
  accept(stream: FrameStream): void {
    if (this.#streams.size >= this.#options.streamsMax) {
      stream.close();
      return;
    }
    this.#streams.set(stream, undefined);
    let caller: Hello | undefined;
    let writable = true;
    const probing = new Set<string>();
    const end = (): void => {
      timer.cancel();
      this.#streams.delete(stream);
      stream.close();
    };
    const timer = this.#dependencies.env.timers.after(this.#options.helloTimeoutMs, end);
    stream.onDrain(() => {
      writable = true;
    });
    stream.onClose(end);
    stream.onFrame((frame) => {
      let request: HeartbeatRequest;
      try {
        request = HeartbeatRequest.decode(frame);
      } catch {
        this.#malformedFrames++;
        end();
        return;
      }
      const { hello, isMember, admit, witness, outdated: outdatedOf } = this.#dependencies;
      const greeted = caller !== undefined;
      const mismatch = greeted ? undefined : rejectionOf(request.hello, hello(), isMember, stream, admit);
      if (mismatch !== undefined && request.hello !== undefined && !stream.impostor?.(request.hello.nodeId))
        this.#dependencies.onMismatch?.(request.hello);
      const checked = greeted || mismatch !== undefined ? undefined : request.hello;
      const outdated = checked === undefined ? undefined : outdatedOf?.(checked);
      const setBack = checked === undefined ? undefined : witness?.setBack(checked);
      const rejection = mismatch ?? outdated ?? setBack;
      // A caller that does not read its answers gets none. It sends more heartbeats, which can be answered when it reads again.
      if (!writable) return;
      writable = stream.send(
        this.#response({
          sequence: request.sequence,
          hello: greeted
            ? undefined
            : {
                accepted: rejection === undefined,
                refusal: rejection ?? '',
                self: hello(),
                setBack: setBack !== undefined,
                outdated: outdated !== undefined,
              },
        }),
      );
      if (rejection !== undefined) {
        end();
        return;
      }
      if (caller === undefined) {
        caller = request.hello;
        this.#streams.set(stream, caller?.nodeId);
      }
      if (caller !== undefined) {
        witness?.heard(caller, request.storedMark);
        this.#dependencies.marks?.heard(caller, request.storedMark);
      }
      timer.cancel();
      for (const node of request.probe.slice(0, probesMax)) {
        if (probing.has(node) || probing.size >= probesMax) continue;
        const asked = this.#dependencies.probe?.(node, (reachable) => {
          probing.delete(node);
          if (!writable || !this.#streams.has(stream)) return;
          writable = stream.send(this.#response({ sequence: 0, probed: [{ nodeId: node, reachable }] }));
        });
        // A probe that did not begin is never answered, so it must not count as under way.
        if (asked === true) probing.add(node);
      }
    });
  }

  #response(change: Partial<HeartbeatResponse> & Pick<HeartbeatResponse, 'sequence'>): Uint8Array {
    const { env, hybridMicros, storedMark } = this.#dependencies;
    return HeartbeatResponse.encode({
      answeredAt: hybridMicros(),
      hello: undefined,
      storedMark: storedMark?.() ?? 0,
      probed: [],
      wallClock: env.clock.wallMicros(),
      ...change,
    }).finish();
  }

  /** Closes the streams of nodes that are no longer members. */
  recheck(): void {
    for (const [stream, node] of [...this.#streams]) {
      if (node !== undefined && !this.#dependencies.isMember(node)) stream.close();
    }
  }

  /** Closes all streams. */
  close(): void {
    for (const stream of [...this.#streams.keys()]) stream.close();
  }
}
