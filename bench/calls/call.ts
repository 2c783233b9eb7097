/**
 * The calls that `bench listing` and `bench breadth` time. Each library has a program that reads one call from a line, as
 * `NAME BUCKET PREFIX NUMBER BYTES`, and prints the call's result and the milliseconds that it took.
 *
 * The keys of a call are PREFIX followed by eight digits that count from zero, and a call on one key uses the first of them. Before the
 * clock starts, the program makes BYTES random bytes. A call that writes NUMBER keys divides those bytes among them.
 */

import { randomBytes } from 'node:crypto';

export type CallName =
  // These read or write one key. They return the size of the value that they found, or 1 if they don't return a value.
  | 'get'
  | 'has'
  | 'put'
  | 'delete'
  | 'take'
  | 'touch'
  | 'update'
  | 'put-if-absent'
  // This replaces the value if the key has the revision NUMBER.
  | 'compare-and-set'
  // These read NUMBER keys, and return the total size of their values.
  | 'get-many'
  | 'get-together'
  // These write NUMBER keys, and return that number. The transaction checks that each key is absent.
  | 'put-many'
  | 'delete-many'
  | 'pipeline'
  | 'transact'
  | 'import'
  // These add 1 to a counter, or to the field `0` of a map, and return the new count.
  | 'add'
  | 'add-field'
  // This adds the members `NUMBER-0`, `NUMBER-1` and so on to a set, and returns NUMBER. `members` returns the set's size.
  | 'add-members'
  | 'members'
  // This sets a register, and returns 1.
  | 'assign'
  // This takes the lock PREFIX, attaches NUMBER keys and releases it. It returns the number of keys that it held, including the lock.
  | 'lock'
  // This returns the number of current keys that a new watch of PREFIX delivers.
  | 'watch'
  // This times a put until an open watch delivers it, and returns the size of the delivered value.
  | 'notify'
  // These return the total size of the values under PREFIX.
  | 'mirror'
  | 'list'
  // These return the number of keys or rows under PREFIX. For `keys` and `values`, NUMBER is the limit unless it is 0.
  | 'keys'
  | 'values'
  | 'folders'
  | 'count'
  | 'delete-prefix'
  | 'export'
  // These return the total size of a key's history, and the size of its value at the revision NUMBER.
  | 'history'
  | 'get-at'
  // These undo a key's latest write, or the writes under PREFIX since the Unix time NUMBER in ms. They return how many keys they restored.
  | 'revert'
  | 'revert-prefix'
  // The rest prepare or check a measurement, so only the Go library and the baselines have them.
  | 'fill'
  | 'fill-fields'
  | 'revision'
  | 'expires'
  | 'register';

export interface Call {
  readonly name: CallName;
  readonly bucket: string;
  readonly prefix: string;
  readonly number?: number | undefined;
  readonly bytes?: number | undefined;
}

export interface Caller extends Disposable {
  run(call: Call): Promise<[result: number, ms: number]>;
}

/** A call as the code that executes it sees it. */
export interface Work {
  readonly bucket: string;
  readonly prefix: string;
  readonly number: number;
  readonly key: string;
  readonly value: Buffer;
  keys(): string[];
  entries(): [key: string, value: Buffer][];
  members(): string[];
  /** Leaves the time until now out of the measurement. */
  restartClock(): void;
}

export type Implementations<Target> = {
  readonly [Name in CallName]?: (work: Work, target: Target) => Promise<number>;
};

/** Returns a caller that executes and times its calls in this process. */
export function localCaller<Target>(
  calls: Implementations<Target>,
  target: Target,
  close?: () => void,
): Caller {
  return {
    async run({ name, bucket, prefix, number = 0, bytes = 0 }) {
      const implementation = calls[name];
      if (implementation === undefined) throw new Error(`this interface has no call "${name}"`);
      const [value, size] = [randomBytes(bytes), bytes / number];
      const keyAt = (at: number): string => prefix + String(at).padStart(8, '0');
      const each = <Item>(itemAt: (at: number) => Item): Item[] =>
        Array.from({ length: number }, (_, at) => itemAt(at));
      const work: Work = {
        ...{ bucket, prefix, number, value, key: keyAt(0) },
        keys: () => each(keyAt),
        entries: () => each((at) => [keyAt(at), value.subarray(at * size, (at + 1) * size)]),
        members: () => each((at) => `${number}-${at}`),
        restartClock() {
          startMs = performance.now();
        },
      };
      let startMs = performance.now();
      return [await implementation(work, target), performance.now() - startMs];
    },
    [Symbol.dispose]: () => close?.(),
  };
}

/** Resolves with the milliseconds that the call took. Rejects if it fails, or has another result. */
export async function timeCall(caller: Caller, call: Call, expected: number): Promise<number> {
  const [result, ms] = await caller.run(call);
  if (result === expected) return ms;
  throw new Error(`${JSON.stringify(call)} returned ${result} instead of ${expected}`);
}
