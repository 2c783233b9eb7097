/**
 * A write while no home of its key is up, at level ANY or with sloppy hand-off. This node makes the version and keeps a hint for
 * every home. Then other nodes also keep a hint, each for another home, until there are as many as the level asks for (Dynamo,
 * section 4.6). A node that cannot keep one is replaced by the next.
 */

import type { ClientIntent } from '../core/causality/coordinated-update.ts';
import { OperationError, type ReplicaFailure, unmetLevel } from '../core/coordinator/failure.ts';
import { failureOfWrite, type HintedWrite } from '../core/coordinator/write-outcome.ts';
import type { NodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { Timer } from '../env/env.ts';
import type { WriteOperation, WriteResult } from './operation.ts';
import type { CoordinatorParts, Placed } from './replica-client.ts';
import type { LeftHints } from './replicated-write.ts';

/** Keeps durable hints. */
export interface HintedWrites extends LeftHints {
  /** Makes the version on this node, for writes that may count hints if no home replica is up. */
  write(
    key: { readonly recordKey: Uint8Array; readonly bucket: Bucket },
    targets: readonly NodeId[],
    intent: ClientIntent,
    mayBegin: () => boolean,
  ): Promise<HintedWrite>;
}

export interface HintsOnlyDependencies extends CoordinatorParts {
  readonly hints: Pick<HintedWrites, 'write' | 'markOf'>;
}

export interface HintsOnlyPlan {
  readonly placed: Placed;
  /** The nodes that may keep a hint, best first, without this one. */
  readonly fallbacks: readonly NodeId[];
  /** How many nodes must keep hints, this one included. */
  readonly required: number;
}

type State =
  /** The write waits for its turn. */
  | 'waiting'
  /** This node makes the version and stores its hints. */
  | 'storing'
  /** This node keeps its hints, and others are asked to keep one. */
  | 'asking'
  | 'decided'
  /** The time was up before this node had stored its hints, and the caller was told. */
  | 'overdue';

export class HintsOnlyWrite {
  readonly #deps: HintsOnlyDependencies;
  readonly #operation: WriteOperation;
  readonly #plan: HintsOnlyPlan;
  readonly #response: PromiseWithResolvers<WriteResult> = Promise.withResolvers<WriteResult>();
  readonly #timer: Timer;
  #state: State = 'waiting';
  /** Other nodes that were asked to keep a hint and have not answered. */
  readonly #waiting = new Set<NodeId>();
  readonly #failures: ReplicaFailure[] = [];
  #next = 0;
  /** How long the other nodes may take. */
  #timeoutMs = 0;
  /** The number of nodes that keep hints, including this one. */
  #kept = 1;

  constructor(dependencies: HintsOnlyDependencies, operation: WriteOperation, plan: HintsOnlyPlan) {
    this.#deps = dependencies;
    this.#operation = operation;
    this.#plan = plan;
    this.#timer = dependencies.env.timers.after(this.#remainingMs(), () => this.#timeIsUp());
  }

  /** Rejects with OperationError. */
  run(): Promise<WriteResult> {
    const { recordKey, bucket, intent } = this.#operation;
    this.#deps.hints
      .write({ recordKey, bucket }, this.#plan.placed.homes, intent, () => this.#mayBegin())
      .then((made) => this.#stored(made))
      .catch((error: unknown) => {
        this.#timer.cancel();
        this.#response.reject(error);
      });
    return this.#response.promise;
  }

  #mayBegin(): boolean {
    if (this.#state === 'overdue') return false;
    // After a standstill this may run before the timer, and the client may have sent the write to another node.
    if (this.#deps.env.clock.monotonicMs() >= this.#operation.deadlineMs) {
      this.#timer.cancel();
      this.#timeIsUp();
      return false;
    }
    this.#state = 'storing';
    return true;
  }

  #stored(made: HintedWrite): void {
    if (made.kind !== 'written') throw new OperationError(failureOfWrite(made, this.#operation.bucket));
    const { dot, context, hinted, replayed, bytes, record } = made;
    const { layoutVersion } = this.#plan.placed;
    const achieved = this.#operation.strength;
    const coordinator = this.#deps.self;
    const report = { achieved, acked: 0, hinted, synced: 0, replayed, coordinator, layoutVersion };
    this.#state = 'asking';
    this.#timeoutMs = this.#remainingMs();
    // The number of versions is not known, because hints for a key do not contain everything that its replicas hold.
    this.#askOthers(bytes, { kind: 'written', dot, context, versionsHeld: 0, state: record.state, report });
  }

  /** The caller waits no longer. */
  #timeIsUp(): void {
    if (this.#state === 'asking') {
      for (const node of this.#waiting) this.#failures.push({ node, reason: 'timed-out' });
      this.#waiting.clear();
      this.#fail();
      return;
    }
    const outcome = this.#state === 'waiting' ? 'not-applied' : 'unknown';
    this.#state = 'overdue';
    this.#response.reject(new OperationError({ kind: 'expired', outcome }));
  }

  /** Asks as many nodes as are still needed. Answers when enough nodes keep a hint, or when that is no longer possible. */
  #askOthers(bytes: Uint8Array, result: WriteResult): void {
    const { fallbacks, required } = this.#plan;
    while (this.#state === 'asking' && this.#kept + this.#waiting.size < required) {
      const fallback = fallbacks[this.#next];
      if (fallback === undefined) break;
      this.#ask(fallback, this.#next++, bytes, () => this.#askOthers(bytes, result));
    }
    if (this.#state !== 'asking') return;
    if (this.#kept >= required) {
      this.#state = 'decided';
      this.#timer.cancel();
      this.#response.resolve(result);
    } else if (this.#waiting.size === 0) this.#fail();
  }

  #ask(fallback: NodeId, index: number, bytes: Uint8Array, next: () => void): void {
    const { clientOf, hints } = this.#deps;
    const { homes: replicas } = this.#plan.placed;
    const target = replicas[index % replicas.length] as NodeId;
    const mark = hints.markOf(target);
    this.#waiting.add(fallback);
    clientOf(fallback).keepHint(
      target,
      this.#operation.recordKey,
      bytes,
      mark,
      this.#timeoutMs,
      (response) => {
        if (!this.#waiting.delete(fallback)) return;
        if (response.kind === 'stored') this.#kept++;
        else {
          const reason = response.kind === 'full' ? 'overloaded' : response.reason;
          this.#failures.push({ node: fallback, reason });
        }
        next();
      },
    );
  }

  /** Too few nodes keep hints. The outcome is unknown, because this node will deliver its own hints in any case. */
  #fail(): void {
    this.#state = 'decided';
    this.#timer.cancel();
    const { required, fallbacks } = this.#plan;
    const counts = { required, alive: 1 + fallbacks.length, answered: this.#kept };
    this.#response.reject(unmetLevel({ outcome: 'unknown', ...counts, failures: this.#failures }));
  }

  #remainingMs(): number {
    return Math.max(1, this.#operation.deadlineMs - this.#deps.env.clock.monotonicMs());
  }
}
