/** One client's part in a case: its connections, its variables, and the steps that it runs. */

import type { Key } from '../../src/gen/kindred/v1/types.ts';
import {
  argumentsOf,
  type ClientStep,
  type ContendStep,
  type LocateStep,
  type LoggedStep,
  type OperationStep,
  type ReceivedStep,
} from './case-file.ts';
import { contend, contentionProblem } from './contention.ts';
import { differences } from './matching.ts';
import { type Json, type JsonObject, Variables } from './template.ts';
import type { TestBed } from './test-bed.ts';
import type { Response, Testee } from './testee.ts';

/** The timeout for `until` steps, which wait for events such as failure detection or expiry. */
export const untilMs = 15_000;
export const askAgainMs = 20;

/** The client timeout unless a case sets one. It's long, so that a busy machine doesn't fail unrelated cases. */
const timeoutMs = 15_000;

/** Named objects, each opened by the operation of the same name. Later operations refer to the object instead of a client. */
const namedKinds = ['session', 'pipeline', 'lock', 'scan', 'watch', 'mirror'];

let runs = 0;

export class ClientRun {
  readonly #testee: Testee;
  readonly #bed: TestBed;
  /** Makes the names of keys, clients, sessions, pipelines and locks unique to this case. */
  readonly #prefix = `${process.pid}.${++runs}/`;
  readonly #variables: Variables = new Variables(this.#prefix);
  readonly #clients = new Set<string>();
  readonly #begun = new Map<string, { readonly id: number; readonly answer: Promise<Response> }>();

  constructor(testee: Testee, bed: TestBed) {
    this.#testee = testee;
    this.#bed = bed;
    for (const name of bed.names) this.#variables.set(name, bed.endpoint(name));
    this.#variables.set('newBucket', `new-${runs}`);
  }

  /** Runs a step, and returns a description of the failure, if any. */
  async step(step: ClientStep): Promise<string | undefined> {
    if ('op' in step) return await this.#operations(step);
    if ('received' in step) return await this.#received(step);
    if ('logged' in step) return await this.#logged(step);
    if ('locate' in step) return await this.#locate(step);
    if ('contend' in step) return await this.#contend(step);
    const begun = this.#begun.get('cancel' in step ? step.cancel : step.await);
    if (begun === undefined) return 'no operation with this name is in progress';
    if ('cancel' in step) {
      const response = await this.#testee.ask({ op: 'cancel', of: begun.id });
      return differences({ ok: {} }, response as JsonObject)[0];
    }
    this.#begun.delete(step.await);
    return this.#check(step, await begun.answer);
  }

  setRound(round: number): void {
    this.#variables.set('round', round);
  }

  /** Reports an operation that was never awaited, which is a mistake in the case. */
  unfinished(): string | undefined {
    const [name] = this.#begun.keys();
    return name === undefined ? undefined : `"${name}" was never awaited`;
  }

  /** Closes the clients that the case opened. */
  async end(): Promise<void> {
    for (const client of this.#clients) {
      await this.#testee.ask({ op: 'close', client }).catch(() => undefined);
    }
    await Promise.allSettled([...this.#begun.values()].map(({ answer: response }) => response));
  }

  async #operations({ concurrently = 1, ...step }: OperationStep): Promise<string | undefined> {
    const problems = await Promise.all(Array.from({ length: concurrently }, () => this.#operation(step)));
    return problems.find((problem) => problem !== undefined);
  }

  async #operation({ times = 1, ...step }: OperationStep): Promise<string | undefined> {
    const deadlineMs = performance.now() + untilMs;
    for (let matched = 0; matched < times; ) {
      const asked = await this.#named(argumentsOf(step));
      if (step.as !== undefined) return this.#begin(step.as, asked);
      const response = await this.#testee.ask(asked);
      const problem = this.#check(step, response);
      matched = problem === undefined ? matched + 1 : 0;
      if (problem === undefined) continue;
      if (step.until === undefined || performance.now() > deadlineMs) return problem;
      if ('error' in response && response.error['code'] === 'UNIMPLEMENTED') return problem;
      await new Promise((resolve) => setTimeout(resolve, askAgainMs));
    }
    return undefined;
  }

  #begin(name: string, asked: Parameters<Testee['ask']>[0]): undefined {
    const id = this.#testee.nextId;
    const response = this.#testee.ask(asked);
    // The `await` step reports any failure.
    response.catch(() => undefined);
    this.#begun.set(name, { id, answer: response });
  }

  async #received({ received, until }: ReceivedStep): Promise<string | undefined> {
    const deadlineMs = performance.now() + untilMs;
    for (;;) {
      const [problem] = differences(this.#variables.fill(received), this.#bed.scripted.received, 'received');
      if (problem === undefined || until === undefined || performance.now() > deadlineMs) return problem;
      await new Promise((resolve) => setTimeout(resolve, askAgainMs));
    }
  }

  async #logged({ logged: pattern, until }: LoggedStep): Promise<string | undefined> {
    const deadlineMs = performance.now() + untilMs;
    while (!new RegExp(pattern).test(this.#testee.log)) {
      if (until === undefined || performance.now() > deadlineMs) return `the client did not log /${pattern}/`;
      await new Promise((resolve) => setTimeout(resolve, askAgainMs));
    }
    return undefined;
  }

  async #locate({ locate, save }: LocateStep): Promise<string | undefined> {
    const keys = this.#variables.fill(withBuckets(locate)) as readonly { bucket: string; key: string }[];
    const { topology } = this.#bed.node('n1');
    const places = await Promise.all(
      keys.map(({ bucket, key }) => topology.locate({ key: wireKey(bucket, Buffer.from(key, 'base64')) })),
    );
    const primaries = places.map(({ replicas }) =>
      replicas.filter(({ home: replica }) => replica).map(({ nodeId }) => nodeId),
    );
    const tokens = places.map(({ token }) => token);
    const topologyEpoch = String(places[0]?.topologyEpoch);
    const keyOn = Object.fromEntries(keys.map(({ key }, index) => [primaries[index]?.[0], key]));
    return this.#check({ save }, { ok: { homes: primaries, tokens, topologyEpoch, keyOn } });
  }

  async #contend(step: ContendStep): Promise<string | undefined> {
    const { key } = this.#variables.fill({ key: step.contend }) as { readonly key: string };
    const result = await contend(
      {
        bucket: step.bucket ?? 'default',
        key,
        ask: (operation) => this.#testee.ask(operation),
        endpoints: this.#bed.names.map((name) => this.#bed.endpoint(name)),
        prefix: this.#prefix,
        timeoutMs,
      },
      step,
    );
    return contentionProblem(result);
  }

  #check(
    { expect = { ok: {} }, save = {} }: Pick<OperationStep, 'expect' | 'save'>,
    response: Response,
  ): string | undefined {
    if ('ok' in expect && 'error' in response) return `failed: ${brief(response.error)}`;
    const found = differences(this.#variables.fill(expect as Json), response as JsonObject);
    if (found.length > 0) return found.slice(0, 3).join('; ');
    for (const [name, path] of Object.entries(save)) {
      const value = at(response as JsonObject, path);
      if (value === undefined) return `the response has no ${path}: ${brief(response as JsonObject)}`;
      this.#variables.set(name, value);
    }
    return undefined;
  }

  /** Fills in the case's names and variables, and connects the operation's client if necessary. */
  async #named(template: JsonObject): Promise<JsonObject> {
    const filled = this.#variables.fill(withBuckets(template)) as Record<string, Json>;
    for (const field of namedKinds) {
      if (typeof filled[field] === 'string') filled[field] = this.#prefix + filled[field];
    }
    const { op } = filled;
    const owner = namedKinds.find((field) => field in filled);
    // A transaction needs a client even if it names a lock.
    if (owner !== undefined && owner !== op && op !== 'transact') return filled;
    const client = `${this.#prefix}${filled['client'] ?? 'main'}`;
    filled['client'] = client;
    if (op === 'connect') {
      if (filled['timeoutMs'] === 'default') delete filled['timeoutMs'];
      else filled['timeoutMs'] ??= timeoutMs;
      const endpoints = (filled['endpoints'] ?? this.#bed.names) as readonly string[];
      if (!('url' in filled)) filled['endpoints'] = endpoints.map((name) => this.#bed.endpoint(name));
      this.#clients.add(client);
    } else if (!this.#clients.has(client)) {
      this.#clients.add(client);
      const endpoints = this.#bed.names.map((name) => this.#bed.endpoint(name));
      const response = await this.#testee.ask({ op: 'connect', client, endpoints, timeoutMs });
      if ('error' in response) throw new Error(`cannot connect: ${JSON.stringify(response.error)}`);
    }
    return filled;
  }
}

const briefLength = 400;

function brief(response: JsonObject): string {
  const text = JSON.stringify(response);
  return text.length <= briefLength ? text : `${text.slice(0, briefLength)}...`;
}

/** As in all clients, `bucket/group` names a key group. */
function wireKey(name: string, key: Buffer): Key {
  const [bucket = '', ...group] = name.split('/');
  if (group.length === 0) return { bucket, key };
  return { bucket, key: Buffer.alloc(0), group: Buffer.from(group.join('/')), groupKey: key };
}

/** Sets the bucket to `default` wherever a key has none. */
function withBuckets(value: Json): Json {
  if (Array.isArray(value)) return value.map(withBuckets);
  if (value === null || typeof value !== 'object') return value;
  const object = Object.fromEntries(Object.entries(value).map(([name, each]) => [name, withBuckets(each)]));
  return 'key' in object && !('bucket' in object) ? { bucket: 'default', ...object } : object;
}

/** Returns the value at a path such as `ok.versions[0].dot`. `[*]` selects every item of a list. */
function at(response: JsonObject, path: string): Json | undefined {
  const names = path.split(/[.[\]]+/).filter((part) => part !== '');
  return below(response, names);
}

function below(value: Json | undefined, [name, ...rest]: readonly string[]): Json | undefined {
  if (name === undefined || value === undefined) return value;
  if (value === null || typeof value !== 'object') return undefined;
  if (name !== '*') return below((value as JsonObject)[name], rest);
  const items = (value as readonly Json[]).map((item) => below(item, rest));
  return items.every((item) => item !== undefined) ? items : undefined;
}
