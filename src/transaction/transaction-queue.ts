/** Makes transactions on busy keys wait at their coordinator, and rejects those that can't finish in time. See `KeyQueues`. */

import { OperationError, type StartGate } from '../core/failure.ts';
import type { Env, Timer } from '../env/env.ts';
import { KeyQueues, type QueuedTransaction } from './core/key-queues.ts';

export interface Ticket extends QueuedTransaction {
  readonly gate: Pick<StartGate, 'obstacle'> | undefined;
}

export interface TransactionQueueOptions {
  readonly requestsInFlightMax: number;
  readonly bytesInFlightMax: number;
}

/** This is shorter than the default `timeouts.deadline_margin_ms`, so even a late rejection reaches the client. */
const shedMs = 25;
const retryAfterMs = 1_000;

export class TransactionQueue {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #queues: KeyQueues<Ticket>;
  readonly #turns = new Map<Ticket, PromiseWithResolvers<void>>();
  #timer: Timer | undefined;

  /** Waiting transactions have been admitted, so they may take only a part of the node's limits. */
  constructor(env: Pick<Env, 'clock' | 'timers'>, limits: TransactionQueueOptions) {
    this.#env = env;
    this.#queues = new KeyQueues({
      waitingMax: limits.requestsInFlightMax / 2,
      waitingBytesMax: limits.bytesInFlightMax / 4,
    });
  }

  /** Returns a promise if the transaction must wait. Call `leave` unless this throws or rejects, which it does with OperationError. */
  enter(ticket: Ticket): Promise<void> | undefined {
    const place = this.#queues.add(ticket);
    if (place === 'running') return undefined;
    if (place === 'full')
      throw overloaded('too many transactions are waiting for busy keys', 'use fewer concurrent callers');
    const turn = Promise.withResolvers<void>();
    this.#turns.set(ticket, turn);
    this.#timer ??= this.#env.timers.after(shedMs, () => this.#shed());
    return turn.promise;
  }

  leave(ticket: Ticket): void {
    for (const next of this.#queues.finish(ticket, isAbandoned(ticket))) this.#takeTurn(next).resolve();
  }

  startTimeOf(ticket: Ticket): number {
    return this.#queues.startTimeOf(ticket, this.#env.clock.wallMicros());
  }

  observe(ticket: Ticket, startedAt: number): void {
    this.#queues.observe(ticket, startedAt);
  }

  #shed(): void {
    const { clock, timers } = this.#env;
    let tooSlow: OperationError | undefined;
    for (const ticket of this.#queues.shed(clock.monotonicMs(), isAbandoned)) {
      const obstacle = ticket.gate?.obstacle();
      tooSlow ??= overloaded(
        "so many transactions are waiting for the same key that this one can't finish before its deadline",
        'allow a longer deadline',
      );
      this.#takeTurn(ticket).reject(obstacle === undefined ? tooSlow : new OperationError(obstacle));
    }
    this.#timer = this.#turns.size === 0 ? undefined : timers.after(shedMs, () => this.#shed());
  }

  #takeTurn(ticket: Ticket): PromiseWithResolvers<void> {
    const turn = this.#turns.get(ticket) as PromiseWithResolvers<void>;
    this.#turns.delete(ticket);
    return turn;
  }
}

function isAbandoned({ gate }: Ticket): boolean {
  return gate?.obstacle() !== undefined;
}

function overloaded(problem: string, advice: string): OperationError {
  return new OperationError({ kind: 'overloaded', retryAfterMs, problem, advice });
}
