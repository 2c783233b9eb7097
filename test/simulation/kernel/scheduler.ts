/**
 * Runs events one at a time in virtual time. All promises settle after each event before the next one runs, so a run is
 * deterministic.
 *
 * Every event is mixed into a hash. Two runs with the same hash did the same things in the same order.
 */

import { realSetImmediate } from './real-time.ts';

/** The owner of a set of events. A halted owner's events never run, and a suspended owner's events run in order when it resumes. */
export class EventOwner {
  readonly name: string;
  /** Mixed into the hash. */
  readonly number: number;
  state: 'running' | 'suspended' | 'halted' = 'running';
  /** The events that became due during a suspension. */
  readonly waiting: SimulatedEvent[] = [];

  constructor(name: string, number: number) {
    this.name = name;
    this.number = number;
  }
}

export interface SimulatedEvent {
  atMicros: number;
  sequence: number;
  readonly owner: EventOwner;
  /** Mixed into the hash. */
  readonly kind: number;
  /** `undefined` once the event has run or been canceled. */
  run: (() => void) | undefined;
}

/** The number of events scheduled per batch of immediates. */
const batch = 64;
const sweepMin = 1_024;

export class Scheduler {
  readonly #heap: SimulatedEvent[] = [];
  readonly #observers: (() => void)[] = [];
  /** The size at which the heap is swept next. */
  #sweepAt = sweepMin;
  #nowMicros = 0;
  #sequence = 0;
  #executed = 0;
  #numbers = 0;
  #hashLow = 0x9e3779b9;
  #hashHigh = 0x85ebca6b;

  /** Microseconds since the start of the run. */
  get nowMicros(): number {
    return this.#nowMicros;
  }

  /** The number of events that have run. */
  get executed(): number {
    return this.#executed;
  }

  /** A hash of all events so far, as 16 hexadecimal digits. */
  get hash(): string {
    return hex(this.#hashHigh) + hex(this.#hashLow);
  }

  /** Returns a unique number that identifies a message in the trace. */
  nextNumber(): number {
    return ++this.#numbers;
  }

  /** Mixes the low 32 bits of a value into the hash. */
  mix(value: number): void {
    this.#hashLow = Math.imul(this.#hashLow ^ value, 0x01000193);
    this.#hashHigh = Math.imul(this.#hashHigh ^ (this.#hashLow >>> 15) ^ value, 0x85ebca6b);
    this.#hashHigh ^= this.#hashHigh >>> 13;
  }

  /** Schedules `run` at `atMicros`, or now if that has passed, after all events already due at that time. */
  at(atMicros: number, owner: EventOwner, kind: number, run: () => void): SimulatedEvent {
    const event: SimulatedEvent = {
      atMicros: Math.max(this.#nowMicros, Math.round(atMicros)),
      sequence: this.#sequence++,
      owner,
      kind,
      run,
    };
    this.#push(event);
    if (this.#heap.length >= this.#sweepAt) this.#sweep();
    return event;
  }

  /** Drops the events that will never run. The timers of a crashed process would otherwise keep all of its memory alive. */
  #sweep(): void {
    for (const event of this.#heap.splice(0))
      if (event.run !== undefined && event.owner.state !== 'halted') this.#push(event);
    this.#sweepAt = Math.max(sweepMin, 2 * this.#heap.length);
  }

  cancel(event: SimulatedEvent): void {
    event.run = undefined;
  }

  /** Resumes the owner and runs the events that became due during its suspension. */
  resume(owner: EventOwner): void {
    if (owner.state !== 'suspended') return;
    owner.state = 'running';
    for (const event of owner.waiting) {
      if (event.run === undefined) continue;
      event.atMicros = this.#nowMicros;
      event.sequence = this.#sequence++;
      this.#push(event);
    }
    owner.waiting.length = 0;
  }

  /** Calls `observer` whenever the promises of an event have settled. It must not change the run. */
  betweenEvents(observer: () => void): void {
    this.#observers.push(observer);
  }

  /** Runs events until `isDone` returns true. Rejects if an event throws or no events remain. */
  run(isDone: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let over = false;
      // Node drains all microtasks between immediates, even those scheduled together.
      const step = (): void => {
        if (over) return;
        try {
          for (const observer of this.#observers) observer();
          if (isDone()) {
            over = true;
            resolve();
            return;
          }
          if (!this.#runNext()) throw new Error('the simulation has stopped: no events are scheduled');
        } catch (error) {
          over = true;
          reject(error);
        }
      };
      const round = (): void => {
        if (over) return;
        for (let i = 0; i < batch; i++) realSetImmediate(step);
        realSetImmediate(round);
      };
      round();
    });
  }

  #runNext(): boolean {
    for (;;) {
      const event = this.#pop();
      if (event === undefined) return false;
      const { run, owner } = event;
      if (run === undefined || owner.state === 'halted') continue;
      this.#nowMicros = event.atMicros;
      if (owner.state === 'suspended') {
        owner.waiting.push(event);
        continue;
      }
      event.run = undefined;
      this.#executed++;
      this.mix(event.atMicros);
      this.mix(owner.number * 64 + event.kind);
      run();
      return true;
    }
  }

  #push(event: SimulatedEvent): void {
    const heap = this.#heap;
    let index = heap.length;
    heap.push(event);
    while (index > 0) {
      const parent = (index - 1) >> 1;
      const above = heap[parent] as SimulatedEvent;
      if (!isBefore(event, above)) break;
      heap[index] = above;
      index = parent;
    }
    heap[index] = event;
  }

  #pop(): SimulatedEvent | undefined {
    const heap = this.#heap;
    const top = heap[0];
    const last = heap.pop();
    if (top === undefined || last === undefined || heap.length === 0) return top;
    const { length } = heap;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= length) break;
      if (child + 1 < length && isBefore(heap[child + 1] as SimulatedEvent, heap[child] as SimulatedEvent))
        child++;
      const below = heap[child] as SimulatedEvent;
      if (!isBefore(below, last)) break;
      heap[index] = below;
      index = child;
    }
    heap[index] = last;
    return top;
  }
}

function isBefore(a: SimulatedEvent, b: SimulatedEvent): boolean {
  return a.atMicros < b.atMicros || (a.atMicros === b.atMicros && a.sequence < b.sequence);
}

function hex(number: number): string {
  return (number >>> 0).toString(16).padStart(8, '0');
}
