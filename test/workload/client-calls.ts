/** Sends a client's requests, records each one and its response in the history, and updates the client's view of the key. */

import { assert } from '../../src/core/assert.ts';
import type { Env } from '../../src/env/env.ts';
import type { GetResponse, UpdateRequest, UpdateResponse } from '../../src/gen/kindred/v1/kv.ts';
import type { ItemStatus, WriteOptions } from '../../src/gen/kindred/v1/types.ts';
import type { HistoryLevel, ReadAttempt, WriteAttempt } from '../checkers/history.ts';
import type { ClientPlan } from '../simulation/plan/seed-plan.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { toHex } from '../support/hex.ts';
import { ClientRegion } from './client-region.ts';
import type { CallResult, ClientTransport } from './client-transport.ts';
import type { CallFailure, HeldContext, HistoryRecorder, ReplicaWriteResponse } from './history-recorder.ts';
import {
  deleteMessage,
  getMessage,
  type IntendedRead,
  type IntendedWrite,
  keyOf,
  mutationMessage,
  operationMessage,
  putMessage,
  readOptionsMessage,
  touchMessage,
} from './intended-operation.ts';
import { KnownKey } from './known-key.ts';

export interface ClientCallsDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly recorder: HistoryRecorder;
  /** One per node. */
  readonly transports: readonly ClientTransport[];
  readonly random: SeededRandom;
}

export type Reply =
  | { readonly kind: 'done'; readonly context: HeldContext }
  | ({ readonly kind: 'failed' } & CallFailure);

/** The gRPC code INTERNAL, used for responses that a correct server never sends. */
const codeInternal = 13;

export class ClientCalls {
  readonly name: string;
  readonly random: SeededRandom;
  readonly keys: readonly KnownKey[];
  readonly recorder: HistoryRecorder;
  readonly bufferedPercent: number | undefined;
  readonly syncOnePercent: number | undefined;
  readonly writeTimeoutMs: number | undefined;
  readonly avoidsTouches: boolean;
  readonly #transports: readonly ClientTransport[];
  readonly #region: ClientRegion | undefined;
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #operations: number;
  #begun = 0;
  #values = 0;
  #requests = 0;
  #wake: (() => void) | undefined;
  #stopped = false;

  constructor(
    {
      name,
      keys,
      operations,
      bufferedPercent,
      syncOnePercent,
      region,
      writeTimeoutMs,
      avoidsTouches = false,
    }: Pick<
      ClientPlan,
      | 'name'
      | 'keys'
      | 'operations'
      | 'bufferedPercent'
      | 'syncOnePercent'
      | 'region'
      | 'writeTimeoutMs'
      | 'avoidsTouches'
    >,
    dependencies: ClientCallsDependencies,
  ) {
    this.name = name;
    this.keys = keys.map((key) => new KnownKey(key));
    this.#operations = operations;
    this.bufferedPercent = bufferedPercent;
    this.syncOnePercent = syncOnePercent;
    this.writeTimeoutMs = writeTimeoutMs;
    this.avoidsTouches = avoidsTouches;
    this.random = dependencies.random;
    this.#transports = dependencies.transports;
    this.#region = region && new ClientRegion(region, this.random);
    this.recorder = dependencies.recorder;
    this.#env = dependencies.env;
  }

  /** The nodes that the next request may use. */
  get transports(): readonly ClientTransport[] {
    return this.#region?.nodesOf(this.#transports) ?? this.#transports;
  }

  /** Returns the level that this client uses in place of `level`, which differs only with regions. */
  levelFor(level: HistoryLevel): HistoryLevel {
    return this.#region?.levelFor(level) ?? level;
  }

  /** The number of attempts made so far. */
  get begun(): number {
    return this.#begun;
  }

  /** The number of attempts left in the plan. */
  get remaining(): number {
    return this.#operations - this.#begun;
  }

  /** Returns a unique value, made of the client's name and a counter. */
  nextValue(): string {
    return `${this.name}/${++this.#values}`;
  }

  /** Returns an unused number for a request ID. */
  nextRequest(): number {
    return ++this.#requests;
  }

  /** Skips all further pauses. */
  stop(): void {
    this.#stopped = true;
    this.#wake?.();
  }

  get stopped(): boolean {
    return this.#stopped;
  }

  pause(ms: number): Promise<void> {
    if (this.#stopped || ms <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.#env.timers.after(ms, () => {
        this.#wake = undefined;
        resolve();
      });
      this.#wake = () => {
        timer.cancel();
        this.#wake = undefined;
        resolve();
      };
    });
  }

  async read(intended: IntendedRead, through: ClientTransport): Promise<Reply> {
    const attempt = this.#beginRead(intended, through);
    const result = await through.get(getMessage(intended), intended);
    return this.#readEnded(intended, attempt, result);
  }

  async write(intended: IntendedWrite, through: ClientTransport): Promise<Reply> {
    const attempt = this.#beginWrite(intended, through);
    switch (intended.action) {
      case 'put':
        return this.#writeEnded(intended, attempt, await through.put(putMessage(intended), intended));
      case 'delete':
        return this.#writeEnded(intended, attempt, await through.delete(deleteMessage(intended), intended));
      case 'touch': {
        const result = await through.touch(touchMessage(intended), intended);
        if (result.kind === 'failed') return this.#writeEnded(intended, attempt, result);
        // A touch response has no dot.
        const response: ReplicaWriteResponse = { ...result.response, dot: undefined };
        return this.#writeEnded(intended, attempt, { kind: 'answered', response });
      }
    }
  }

  /** Sends a CRDT update. The profile records it, because CRDTs have no versions. */
  update(
    request: UpdateRequest,
    through: ClientTransport,
    timeoutMs: number,
  ): Promise<CallResult<UpdateResponse>> {
    this.#begun++;
    return through.update(request, { timeoutMs });
  }

  /** Counts an operation that the profile records itself. */
  counted<Result>(call: Promise<Result>): Promise<Result> {
    this.#begun++;
    return call;
  }

  /** Looks up a write's outcome, and returns true if it was applied. A failed lookup is not recorded. */
  async wasApplied(intended: IntendedWrite, through: ClientTransport): Promise<boolean> {
    const { known, requestId } = intended;
    assert(requestId !== undefined, 'an outcome lookup requires a request ID');
    const result = await through.writeOutcome(
      { key: keyOf(known), requestId, options: undefined },
      { timeoutMs: intended.timeoutMs },
    );
    if (result.kind === 'failed') return false;
    const context = this.recorder.open(known.name, result.response.context);
    const applied = result.response.dot !== undefined;
    // The context may cover unread siblings, so it suits only `min_context` and puts that replace all siblings.
    if (applied) known.learnWrite(context);
    return applied;
  }

  /** All reads in a batch must have the same options. */
  async batchRead(
    keys: readonly KnownKey[],
    options: Omit<IntendedRead, 'known'>,
    through: ClientTransport,
  ): Promise<readonly Reply[]> {
    const intended = keys.map((known): IntendedRead => ({ ...options, known }));
    const attempts = intended.map((each) => this.#beginRead(each, through));
    const replies: (Reply | undefined)[] = new Array<undefined>(keys.length).fill(undefined);
    const end = await through.batchGet(
      { keys: keys.map(keyOf), options: readOptionsMessage(options) },
      options,
      ({ index, status, result }) => {
        replies[index] = this.#readEnded(
          at(intended, index),
          at(attempts, index),
          itemResult(status, result),
        );
      },
    );
    return attempts.map((attempt, index) => {
      return replies[index] ?? this.#readEnded(at(intended, index), attempt, missing(end));
    });
  }

  /** `options` applies to the items for which `ownOptions` is false. The items' request IDs must be derived from the batch's ID. */
  async batchWrite(
    items: readonly IntendedWrite[],
    options: WriteOptions,
    ownOptions: readonly boolean[],
    timeoutMs: number,
    through: ClientTransport,
  ): Promise<readonly Reply[]> {
    const attempts = items.map((item, index) => this.#beginWrite(item, through, at(ownOptions, index)));
    const replies: (Reply | undefined)[] = new Array<undefined>(items.length).fill(undefined);
    const mutations = items.map((item, index) => mutationMessage(item, at(ownOptions, index)));
    const end = await through.batchWrite(
      { mutations, options },
      { timeoutMs },
      ({ index, status, result }) => {
        const item = at(items, index);
        const response = result?.$case === item.action ? result.value : undefined;
        replies[index] = this.#writeEnded(item, at(attempts, index), itemResult(status, response));
      },
    );
    const ended = {
      endedBatch: attempts.some(({ isRetry }) => isRetry === true) ? 'resent' : 'new',
      batchLacksId: attempts.some(({ requestId }) => requestId === undefined),
    };
    return attempts.map((attempt, index) => {
      if (replies[index] === undefined) Object.assign(attempt, ended);
      return replies[index] ?? this.#writeEnded(at(items, index), attempt, missing(end));
    });
  }

  /** `ownTimeouts` says for each operation whether it has its own timeout. */
  async pipeline(
    intended: readonly (IntendedRead | IntendedWrite)[],
    ownTimeouts: readonly boolean[],
    timeoutMs: number,
    through: ClientTransport,
  ): Promise<readonly Reply[]> {
    const endings = intended.map((each) => this.#beginEither(each, through));
    const replies: (Reply | undefined)[] = new Array<undefined>(intended.length).fill(undefined);
    const operations = intended.map((each, index) =>
      operationMessage(index + 1, each, at(ownTimeouts, index)),
    );
    const end = await through.pipeline(operations, { timeoutMs }, ({ id, status, result }) => {
      const index = id - 1;
      const each = at(intended, index);
      const asked = 'action' in each ? each.action : 'get';
      replies[index] = at(
        endings,
        index,
      )(itemResult(status, result?.$case === asked ? result.value : undefined));
    });
    return endings.map((ended, index) => replies[index] ?? ended(missing(end), true));
  }

  /** Records the start of a read or write, and returns a callback for its result. */
  #beginEither(
    intended: IntendedRead | IntendedWrite,
    through: ClientTransport,
  ): (result: CallResult<object>, endsCall?: boolean) => Reply {
    if ('action' in intended) {
      const attempt = this.#beginWrite(intended, through);
      return (result, endsCall) => {
        if (endsCall === true) markUnread(attempt);
        if (result.kind === 'failed') return this.#writeEnded(intended, attempt, result);
        const response = result.response as ReplicaWriteResponse;
        return this.#writeEnded(intended, attempt, { kind: 'answered', response });
      };
    }
    const attempt = this.#beginRead(intended, through);
    return (result) => this.#readEnded(intended, attempt, result as CallResult<GetResponse>);
  }

  #beginRead(intended: IntendedRead, through: ClientTransport): ReadAttempt {
    this.#begun++;
    const { bucket, key } = intended.known.name;
    return this.recorder.beginRead({
      client: this.name,
      node: through.node,
      region: through.region,
      bucket,
      key,
      level: intended.level,
      minContext: intended.minContext?.seen,
      final: intended.final,
    });
  }

  #beginWrite(intended: IntendedWrite, through: ClientTransport, mayMarkRetry = true): WriteAttempt {
    this.#begun++;
    const { causality, expiry, requestId, known } = intended;
    if (causality.kind !== 'context') known.mayHaveAdded();
    // Like many programs that use plain gRPC, a quarter of the writes never mark their retries.
    intended.isRetry = mayMarkRetry && (intended.firstAttempt ?? 0) % 4 !== 0;
    const attempt = this.recorder.beginWrite({
      write: intended.firstAttempt,
      client: this.name,
      node: through.node,
      region: through.region,
      bucket: known.name.bucket,
      key: known.name.key,
      action: intended.action,
      value: intended.value,
      causality: causality.kind === 'blind' ? causality.mode : 'context',
      context: seenBefore(intended),
      level: intended.level,
      sloppy: intended.sloppy,
      durability: intended.durability,
      requestId: requestId === undefined ? undefined : toHex(requestId),
      isRetry: intended.isRetry,
      ttlMs: expiry.kind === 'never' ? undefined : expiry.ms,
    });
    if (requestId !== undefined) intended.firstAttempt ??= attempt.id;
    return attempt;
  }

  #readEnded(intended: IntendedRead, attempt: ReadAttempt, result: CallResult<GetResponse>): Reply {
    if (result.kind === 'failed') {
      this.recorder.readFailed(attempt, result);
      return result;
    }
    const context = this.recorder.readResponded(attempt, result.response);
    intended.known.learnRead(context, result.response.versions.length);
    return { kind: 'done', context };
  }

  #writeEnded(
    intended: IntendedWrite,
    attempt: WriteAttempt,
    result: CallResult<ReplicaWriteResponse>,
  ): Reply {
    if (result.kind === 'failed') {
      this.recorder.writeFailed(attempt, result);
      return result;
    }
    const context = this.recorder.writeResponded(attempt, result.response);
    intended.known.learnWrite(context);
    return { kind: 'done', context };
  }
}

/** Returns what the writer has seen of the key. Another key's token counts as nothing. */
function seenBefore({ causality }: IntendedWrite): WriteAttempt['context'] {
  if (causality.kind === 'context') return causality.context.seen;
  return causality.kind === 'bad-context' ? { clock: [], dots: [] } : undefined;
}

function at<T>(items: readonly T[], index: number): T {
  assert(index >= 0 && index < items.length, `unexpected response for item ${index}`);
  return items[index] as T;
}

/** Returns the result of one item in a stream. */
function itemResult<A>(status: ItemStatus | undefined, response: A | undefined): CallResult<A> {
  if (status !== undefined) {
    return { kind: 'failed', code: status.code, message: status.message, detail: status.detail };
  }
  if (response !== undefined) return { kind: 'answered', response };
  return {
    kind: 'failed',
    code: codeInternal,
    message: 'the item has neither a response nor a status',
    detail: undefined,
  };
}

/** An error that ends a pipeline describes only that call, whatever the options of its operations say. */
function markUnread(attempt: WriteAttempt): void {
  Object.assign(attempt, { isRetry: false });
}

/** Returns the result of an item that had no response when the stream ended. */
function missing(end: CallResult<undefined>): CallResult<never> {
  if (end.kind === 'failed') return end;
  return {
    kind: 'failed',
    code: codeInternal,
    message: 'the stream ended without a response for this item',
    detail: undefined,
  };
}
