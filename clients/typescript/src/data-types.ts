/**
 * Counters, sets and other CRDTs. Each change is a single call with no prior read, and concurrent changes never create siblings. A
 * method that changes a value returns the resulting value.
 */

import { wireBytes, wireValue } from './arguments.ts';
import { described } from './check-options.ts';
import { Context } from './context.ts';
import { clampedInt64, ExactAdder, isInt64 } from './exact-adder.ts';
import { prepared } from './failure.ts';
import type { Change, UpdateResponse } from './gen/kindred/v1/kv.ts';
import type { MergedValue } from './gen/kindred/v1/types.ts';
import type { CallOptions, ReadOptions, WriteOptions } from './options.ts';
import type { StoredCrdt } from './results.ts';
import { Value, type ValueLike } from './value.ts';

/** Options that apply to every change to a CRDT. The timeout options also apply to reads. */
export interface DataTypeOptions extends Omit<WriteOptions, 'requestId'>, CallOptions {
  /** The path of a nested field, outermost name first: up to 8 names of 1 to 255 bytes. Default: the key's top-level value. */
  readonly path?: readonly string[] | undefined;
  /** The TTL in milliseconds. It applies only when a change creates the value. Default: the bucket's setting. */
  readonly ttlMs?: number | undefined;
  /** The options for reads. */
  readonly read?: Pick<ReadOptions, 'consistency' | 'replicas' | 'fallback'> | undefined;
}

/** Options for a counter. */
export interface CounterOptions extends DataTypeOptions {
  /**
   * Counts each addition exactly once, regardless of retries. Requires a bucket with `conflict_policy: linearizable`. Default:
   * false.
   *
   * If `add` fails with the outcome UNKNOWN or NOT_APPLIED, the next successful `add` ensures that the failed amount isn't counted.
   * There is one exception: after a WRITER_EXPIRED error, earlier additions with the outcome UNKNOWN may stay in the count.
   *
   * If `add` fails with the outcome NONE, the addition was counted, but the counter's new value couldn't be read.
   */
  readonly exact?: boolean | undefined;
}

/** The result of reading a counter. */
export interface CounterState {
  /** The count, or 0 if nothing was ever added. */
  readonly value: bigint;
  /** When the counter's key expires. Undefined if it is absent or never expires. */
  readonly expireTime: Date | undefined;
}

/** The RPCs that a CRDT object uses to read and update its key. */
export interface DataTypeCalls {
  /** `requestId` is the caller's own ID, if there is one. */
  update(changes: readonly Change[], requestId?: Uint8Array): Promise<Updated>;
  /** Returns `undefined` if the key is absent. */
  read(minContext?: Context): Promise<StoredCrdt | undefined>;
}

/** The result of an update. `value` is omitted if it is too large or the client has no permission to read it. */
export type Updated = Pick<UpdateResponse, 'value' | 'context' | 'writerId'>;

type Action = NonNullable<Change['change']>;

/** One field of a key. */
class Field {
  readonly #calls: DataTypeCalls;
  readonly #path: readonly string[];

  constructor(calls: DataTypeCalls, path: readonly string[]) {
    this.#calls = calls;
    this.#path = [...path];
  }

  /** Applies a change and returns the field's new value. */
  async change(action: Action, requestId?: Uint8Array): Promise<MergedValue> {
    return await this.valueAfter(await this.update(action, requestId));
  }

  update(action: Action, requestId?: Uint8Array): Promise<Updated> {
    return this.#calls.update([{ path: [...this.#path], change: action }], requestId);
  }

  /** Returns the field's value from an update response. If the response omits the value, reads the key instead. */
  async valueAfter({ value, context }: Updated): Promise<MergedValue> {
    // Without the context, a weak or local read could miss the change.
    return fieldOf(value ?? (await this.#calls.read(Context.fromBytes(context)))?.value, this.#path);
  }

  async read(): Promise<MergedValue> {
    return (await this.readWithExpiry()).value;
  }

  async readWithExpiry(): Promise<StoredCrdt> {
    const stored = await this.#calls.read();
    return { value: fieldOf(stored?.value, this.#path), expireTime: stored?.expireTime };
  }
}

function fieldOf(value: MergedValue | undefined, path: readonly string[]): MergedValue {
  let field = value;
  for (const name of path) field = Object.hasOwn(field?.fields ?? {}, name) ? field?.fields[name] : undefined;
  return field ?? nothing;
}

const nothing: MergedValue = { fields: {}, assign: undefined, set: undefined, onceSet: undefined };

/** A group of counter additions that are sent in one call. `result` is the count after all of them. */
interface Sum {
  amount: bigint;
  isSent: boolean;
  result: Promise<bigint>;
}

/** A CRDT counter. Concurrent additions are all counted. */
export class Counter {
  readonly #field: Field;
  readonly #exact: ExactAdder | undefined;
  /** The most recent group of additions that share a call. Cleared when that call completes. */
  #last: Sum | undefined;

  constructor(calls: DataTypeCalls, path: readonly string[], isExact: boolean) {
    const field = new Field(calls, path);
    this.#field = field;
    this.#exact = isExact ? new ExactAdder(field) : undefined;
  }

  /**
   * Adds to the counter and returns the new value. Additions that are made at the same time, or while a call is in flight, share
   * one call, but each returns the value right after its own amount.
   */
  add(amount: number | bigint = 1): Promise<bigint> {
    const added = integerOf(amount);
    const last = this.#last;
    if (last !== undefined && !last.isSent && isInt64(last.amount + added)) {
      last.amount += added;
      return valueAfterLatest(last);
    }
    const next: Omit<Sum, 'result'> = { amount: added, isSent: false };
    const send = (): Promise<bigint> => {
      next.isSent = true;
      return this.#send(next.amount);
    };
    // Defer sending, so that callers that have just received a result have time to add to this group.
    const before: Promise<unknown> = last?.result ?? Promise.resolve();
    const result = before.then(send, send);
    const sum: Sum = Object.assign(next, { result });
    this.#last = sum;
    const isOver = (): void => {
      if (this.#last === sum) this.#last = undefined;
    };
    result.then(isOver, isOver);
    return valueAfterLatest(sum);
  }

  /**
   * Adds to the counter in a call of its own, with your request ID of 16 random bytes. If the outcome is UNKNOWN, call it again with the
   * same arguments. For 10 minutes, the amount counts at most once.
   */
  async addOnce(amount: number | bigint, requestId: Uint8Array): Promise<bigint> {
    if (!(requestId instanceof Uint8Array))
      throw new TypeError(`the request ID must be a Uint8Array, but got ${described(requestId)}`);
    const { count } = await this.#field.change(
      { $case: 'count', value: String(integerOf(amount)) },
      requestId,
    );
    return BigInt(count ?? 0);
  }

  subtract(amount: number | bigint = 1): Promise<bigint> {
    return this.add(-integerOf(amount));
  }

  /** Returns the count, or 0 if nothing was ever added. */
  async value(): Promise<bigint> {
    return (await this.read()).value;
  }

  /** Returns the count and its expiration time. */
  async read(): Promise<CounterState> {
    const { value, expireTime } = await this.#field.readWithExpiry();
    return { value: BigInt(value.count ?? 0), expireTime };
  }

  async #send(amount: bigint): Promise<bigint> {
    const { count } = await (this.#exact?.add(amount) ??
      this.#field.change({ $case: 'count', value: String(amount) }));
    return BigInt(count ?? 0);
  }
}

/** Returns the count right after the addition that has just joined the sum, without the additions that join later. */
function valueAfterLatest(sum: Sum): Promise<bigint> {
  const amountSoFar = sum.amount;
  const value = sum.result.then((count) => clampedInt64(count - sum.amount + amountSoFar));
  // A caller that doesn't await its addition must not crash with an unhandled rejection. Any other caller still gets the error.
  value.catch(() => undefined);
  return value;
}

/** A set of strings. If one client adds a member while another removes it, the member stays in the set. */
export class SharedSet {
  readonly #field: Field;

  constructor(calls: DataTypeCalls, path: readonly string[]) {
    this.#field = new Field(calls, path);
  }

  /** Adds members and returns the new set. Each member must be 1 to 1,024 bytes of UTF-8. */
  async add(...members: readonly string[]): Promise<Set<string>> {
    return membersOf(
      await this.#field.change({ $case: 'set', value: { add: members.map(bytesOf), remove: [] } }),
    );
  }

  async delete(...members: readonly string[]): Promise<Set<string>> {
    return membersOf(
      await this.#field.change({ $case: 'set', value: { add: [], remove: members.map(bytesOf) } }),
    );
  }

  async has(member: string): Promise<boolean> {
    return (await this.values()).has(member);
  }

  async values(): Promise<Set<string>> {
    return membersOf(await this.#field.read());
  }
}

/** A boolean flag. If one client enables the flag while another disables it, the flag ends up enabled. */
export class Flag {
  readonly #field: Field;

  constructor(calls: DataTypeCalls, path: readonly string[]) {
    this.#field = new Field(calls, path);
  }

  async enable(): Promise<boolean> {
    return (await this.#field.change({ $case: 'flag', value: true })).flag ?? false;
  }

  async disable(): Promise<boolean> {
    return (await this.#field.change({ $case: 'flag', value: false })).flag ?? false;
  }

  async isEnabled(): Promise<boolean> {
    return (await this.#field.read()).flag ?? false;
  }
}

/** A register that holds the latest assigned value. */
export class Register {
  readonly #field: Field;

  constructor(calls: DataTypeCalls, path: readonly string[]) {
    this.#field = new Field(calls, path);
  }

  async assign(value: ValueLike): Promise<void> {
    await this.#field.change({ $case: 'assign', value: prepared(true, () => wireValue(value)) });
  }

  /** Returns the value, or undefined if none was assigned. */
  async value(): Promise<Value | undefined> {
    const { assign } = await this.#field.read();
    return assign && new Value(assign.data, { contentType: assign.contentType, metadata: assign.metadata });
  }
}

/** A max or min register, which keeps the largest or smallest value written by any client. */
export class Extremum {
  readonly #field: Field;
  readonly #kind: 'atLeast' | 'atMost';

  constructor(calls: DataTypeCalls, path: readonly string[], kind: 'atLeast' | 'atMost') {
    this.#field = new Field(calls, path);
    this.#kind = kind;
  }

  /** Writes a number, and returns the resulting maximum or minimum. */
  async offer(value: number | bigint): Promise<bigint> {
    const changed = await this.#field.change({ $case: this.#kind, value: String(integerOf(value)) });
    return BigInt(changed[this.#kind] ?? 0);
  }

  /** Returns the current maximum or minimum, or undefined if no number has been written. */
  async value(): Promise<bigint | undefined> {
    const value = (await this.#field.read())[this.#kind];
    return value === undefined ? undefined : BigInt(value);
  }
}

/** A field of a map. It has a property for each type that was written at its path. */
export interface MapField {
  readonly counter?: bigint;
  readonly set?: Set<string>;
  readonly flag?: boolean;
  readonly register?: Value;
  readonly maximum?: bigint;
  readonly minimum?: bigint;
  readonly growOnlyCounter?: bigint;
  /** A set in which a removed member can never be added again. */
  readonly onceSet?: Set<string>;
  /** The nested fields. */
  readonly map?: Map<string, MapField>;
}

/** The fields under one key or path. */
export class SharedMap {
  readonly #field: Field;

  constructor(calls: DataTypeCalls, path: readonly string[]) {
    this.#field = new Field(calls, path);
  }

  /** Returns all fields by name. The result is empty if the key is absent. */
  async value(): Promise<Map<string, MapField>> {
    return fieldsOf(await this.#field.read());
  }
}

function fieldsOf({ fields }: MergedValue): Map<string, MapField> {
  return new Map(Object.entries(fields).map(([name, value]) => [name, mapFieldOf(value)]));
}

function mapFieldOf(value: MergedValue): MapField {
  const { count, set, flag, assign, atLeast, atMost, countUp, onceSet } = value;
  const map = fieldsOf(value);
  return {
    ...(count !== undefined && { counter: BigInt(count) }),
    ...(set !== undefined && { set: membersOf(value) }),
    ...(flag !== undefined && { flag }),
    ...(assign !== undefined && { register: new Value(assign.data, assign) }),
    ...(atLeast !== undefined && { maximum: BigInt(atLeast) }),
    ...(atMost !== undefined && { minimum: BigInt(atMost) }),
    ...(countUp !== undefined && { growOnlyCounter: BigInt(countUp) }),
    ...(onceSet !== undefined && { onceSet: membersOf({ set: onceSet }) }),
    ...(map.size > 0 && { map }),
  };
}

export function integerOf(value: number | bigint): bigint {
  if (typeof value !== 'number' && typeof value !== 'bigint')
    throw new TypeError(`the amount must be a number or a bigint, but got ${described(value)}`);
  if (typeof value === 'number' && !Number.isSafeInteger(value))
    throw new RangeError(`${value} is not a safe integer: pass a whole number or a bigint`);
  const integer = BigInt(value);
  if (!isInt64(integer)) throw new RangeError(`${value} is not between -2**63 and 2**63 - 1`);
  return integer;
}

function bytesOf(text: string): Uint8Array {
  // `Buffer.from` would turn an array of members into one meaningless member.
  if (typeof text !== 'string')
    throw new TypeError(`each member must be a string argument, but got ${described(text)}`);
  return prepared(true, () => wireBytes('member', text));
}

function membersOf({ set }: Pick<MergedValue, 'set'>): Set<string> {
  return new Set((set?.members ?? []).map((member) => Buffer.from(member).toString()));
}
