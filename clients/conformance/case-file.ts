/** Loads and validates cases/*.json, so that a misspelled field causes an error instead of a passing case. */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import type { Contention } from './contention.ts';
import type { Direction } from './fault-proxy.ts';
import { type Language, languages } from './languages.ts';
import { type Change, joiningNames } from './member-changes.ts';
import type { ScriptedReply } from './scripted-node.ts';
import type { Json, JsonObject } from './template.ts';

export type NodeName = 'n1' | 'n2' | 'n3';
export type ExtraVerb = 'administer';
export type Expected = { readonly ok: Json } | { readonly error: Json };

interface Checked {
  /** The expected response. Defaults to any success. */
  readonly expect?: Expected | undefined;
  /** Variables to set from the response, by path: `{"context": "ok.context"}`. */
  readonly save?: Readonly<Record<string, string>> | undefined;
}

/** Sends an operation to the client under test. All other fields are its arguments. */
export interface OperationStep extends Checked {
  readonly op: string;
  /** Retries until the response matches, or until `times` consecutive responses do. */
  readonly until?: true | undefined;
  /** The number of times to run the operation, sequentially. */
  readonly times?: number | undefined;
  /** The number of copies of the operation to run at once. */
  readonly concurrently?: number | undefined;
  /** Continues without waiting. A later `await` step with this name checks the response. */
  readonly as?: string | undefined;
}

/** Waits for the response to an earlier operation. */
export interface AwaitStep extends Checked {
  readonly await: string;
}

/** Makes the client cancel an earlier operation. */
export interface CancelStep {
  readonly cancel: string;
}

/**
 * Controls a node. `kill` sends SIGKILL, `drain` sends SIGTERM without waiting, and `pause` and `resume` send SIGSTOP and SIGCONT.
 */
export interface NodeStep {
  readonly node: NodeName;
  readonly do: 'kill' | 'start' | 'pause' | 'resume' | 'drain';
}

/** Injects or clears a network fault. See fault-proxy.ts. */
export interface ProxyStep {
  readonly proxy: NodeName | 'scripted' | 'all';
  readonly do:
    | 'reset'
    | 'refuse'
    | 'stall'
    | 'forget'
    | 'delay'
    | 'throttle'
    | 'measure'
    | 'count'
    | 'redirect'
    | 'heal';
  /** For `redirect`: the node that new connections lead to. */
  readonly to?: NodeName | 'scripted' | undefined;
  /** For `stall` and `delay`. Defaults to `answers`. */
  readonly direction?: Direction | undefined;
  /** For `delay`. */
  readonly ms?: number | undefined;
  /** For `stall`: the number of bytes to let through first. */
  readonly afterBytes?: number | undefined;
  /** For `throttle`. */
  readonly bytesPerSecond?: number | undefined;
  /** For `measure`: the most bytes that the proxies together may have carried since `throttle`. */
  readonly bytesMax?: number | undefined;
  /** For `count`: the fewest connections that each proxy must have open. */
  readonly connectionsMin?: number | undefined;
}

/** Sets the scripted node's next responses. Requests after those succeed. */
export interface ScriptStep {
  readonly script: readonly ScriptedReply[];
  /** Makes the node report its own clock or the `cluster`'s. By default, it reports no clock. */
  readonly clock?: true | 'cluster' | undefined;
  /** Makes the node belong to the cluster with this UID. It rejects calls for other clusters without recording them. */
  readonly cluster?: string | undefined;
  /** Makes the node serve watches, scans and pipelines that go silent. See frozen-streams.ts. */
  readonly freezes?: true | undefined;
  /** Makes the node serve puts in streams too, and respond to none until shortly after this many have arrived. */
  readonly holds?: number | undefined;
  /** Makes the node serve watches. A call uses one reply when it starts, and a new watch uses another after `synced`. */
  readonly interrupts?: true | undefined;
  /** Makes the node report that the first of `members` leads, and serve transactions in streams. */
  readonly leads?: true | undefined;
  /** Makes the node advertise these members as the replicas of every key. Each has an endpoint's address and a node's identity. */
  readonly members?: readonly { readonly at: string; readonly identity: NodeName | 'foreign' }[] | undefined;
}

/** Checks the requests that the scripted node has received since its script was set. */
export interface ReceivedStep {
  readonly received: Json;
  /** Waits until the requests match. */
  readonly until?: true | undefined;
}

/** Checks the testee's standard error, which includes the output of earlier cases, against a regular expression. */
export interface LoggedStep {
  readonly logged: string;
  /** Waits until the output matches. */
  readonly until?: true | undefined;
}

/**
 * Looks up where keys are stored. The result has `ok.homes` (each key's replica node IDs), `ok.tokens`, `ok.topologyEpoch` and
 * `ok.keyOn` (by node, one of the keys whose first replica it is).
 */
export interface LocateStep {
  readonly locate: Json;
  readonly save: Readonly<Record<string, string>>;
}

/** Has several clients add to the set at the key `contend` concurrently. All must succeed. See contention.ts. */
export interface ContendStep extends Contention {
  readonly contend: string;
  readonly bucket?: string | undefined;
}

/** Runs a membership change, which is undone before the next case. */
export interface ChangeStep {
  readonly change: Change;
  /** Steps that repeat until shortly after the change ends. `${round}` counts from 0. */
  readonly meanwhile: readonly Step[];
}

/** Reruns a list of steps from the start until all of them pass in one round. */
export interface EventuallyStep {
  readonly eventually: readonly Step[];
}

/** Leaves the cluster and the clients as they are for this many milliseconds. Use it only if the duration is what the case tests. */
export interface LastsStep {
  readonly lasts: number;
}

/** A step that each client runs for itself. The other steps control the cluster. */
export type ClientStep =
  | OperationStep
  | AwaitStep
  | CancelStep
  | ReceivedStep
  | LoggedStep
  | LocateStep
  | ContendStep;

export type Step = ClientStep | NodeStep | ProxyStep | ScriptStep | ChangeStep | EventuallyStep | LastsStep;

interface CaseOfFile {
  readonly name: string;
  /** The reason for the case, if its name doesn't explain it. */
  readonly because?: string | undefined;
  /** The clients whose language can't express the case's arguments. */
  readonly except?: readonly Language[] | undefined;
  /** Nodes that are down, and known to be down, when the case starts. */
  readonly down?: readonly NodeName[] | undefined;
  /**
   * Lets several clients share the case's restarts and membership changes: a step that controls the cluster runs once, and every
   * other step runs for each client in turn. Don't use it if a step must follow another within a time limit.
   */
  readonly shared?: true | undefined;
  /** The case takes minutes or needs a quiet machine, so it runs only with `--long`. */
  readonly long?: true | undefined;
  /** Permissions that the client needs in addition to reading, writing and deleting. Even an empty list allows any bucket. */
  readonly needs?: readonly ExtraVerb[] | undefined;
  readonly steps: readonly Step[];
}

export interface Case extends CaseOfFile {
  readonly group: string;
}

interface GroupOfFile {
  readonly group: string;
  readonly about: string;
  readonly cases: readonly CaseOfFile[];
}

export interface Group extends GroupOfFile {
  readonly cases: readonly Case[];
}

const operations: readonly string[] = [
  'connect',
  'close',
  'get',
  'put',
  'delete',
  'touch',
  'batchGet',
  'batchWrite',
  'writeOutcome',
  'update',
  'compareAndSet',
  'compareAndDelete',
  'lock',
  'unlock',
  'attach',
  'transact',
  'getTogether',
  'held',
  'lost',
  'merge',
  'session',
  'pipeline',
  'pipelined',
  'closePipeline',
  'placement',
  'discovery',
  'scan',
  'count',
  'deletePrefix',
  'watch',
  'take',
  'leave',
  'holdWatches',
  'ensureBucket',
  'typed',
  'groups',
  'deleteRange',
  'history',
  'revert',
  'revertPrefix',
  'connected',
  'mirror',
  'mirrored',
  'burst',
];

const nodeName: z.ZodType<NodeName> = z.enum(['n1', 'n2', 'n3']);
const json: z.ZodType<Json> = z.json();
const checked = {
  expect: z.union([z.strictObject({ ok: json }), z.strictObject({ error: json })]).optional(),
  save: z.record(z.string(), z.string()).optional(),
};

const reply: z.ZodType<ScriptedReply> = z.union([
  z.strictObject({
    succeed: z.literal(true),
    paddingBytes: z.number().int().positive().optional(),
    isLinearizable: z.boolean().optional(),
    hasSiblings: z.boolean().optional(),
  }),
  z.strictObject({
    fail: z.strictObject({
      code: z.string(),
      detail: z
        .strictObject({
          reason: z.string(),
          outcome: z.enum(['NOT_APPLIED', 'UNKNOWN']).optional(),
          safeToRetry: z.boolean().optional(),
          field: z.string().optional(),
          remedy: z.string().optional(),
          retryAfterMs: z.number().int().positive().optional(),
        })
        .optional(),
    }),
  }),
]);

const step: z.ZodType<Step> = z.union([
  z.looseObject({
    op: z.enum(operations),
    ...checked,
    until: z.literal(true).optional(),
    concurrently: z.number().int().positive().optional(),
    times: z.number().int().positive().optional(),
    as: z.string().optional(),
  }),
  z.strictObject({ await: z.string(), ...checked }),
  z.strictObject({ cancel: z.string() }),
  z.strictObject({ node: nodeName, do: z.enum(['kill', 'start', 'pause', 'resume', 'drain']) }),
  z.strictObject({
    proxy: z.union([nodeName, z.enum(['scripted', 'all'])]),
    do: z.enum([
      'reset',
      'refuse',
      'stall',
      'forget',
      'delay',
      'throttle',
      'measure',
      'count',
      'redirect',
      'heal',
    ]),
    to: z.union([nodeName, z.literal('scripted')]).optional(),
    direction: z.enum(['requests', 'answers']).optional(),
    ms: z.number().int().positive().optional(),
    afterBytes: z.number().int().positive().optional(),
    bytesPerSecond: z.number().int().positive().optional(),
    bytesMax: z.number().int().positive().optional(),
    connectionsMin: z.number().int().positive().optional(),
  }),
  z.strictObject({
    script: z.array(reply),
    clock: z.union([z.literal(true), z.literal('cluster')]).optional(),
    leads: z.literal(true).optional(),
    cluster: z.string().optional(),
    freezes: z.literal(true).optional(),
    holds: z.number().int().positive().optional(),
    interrupts: z.literal(true).optional(),
    members: z
      .array(z.strictObject({ at: z.string(), identity: z.union([nodeName, z.literal('foreign')]) }))
      .optional(),
  }),
  z.strictObject({ received: json, until: z.literal(true).optional() }),
  z.strictObject({ logged: z.string(), until: z.literal(true).optional() }),
  z.strictObject({ locate: json, save: z.record(z.string(), z.string()) }),
  z.strictObject({
    contend: z.string(),
    bucket: z.string().optional(),
    clients: z.number().int().positive(),
    updates: z.number().int().positive(),
  }),
  z.strictObject({
    change: z.strictObject({
      weights: z.record(z.string(), z.number()).optional(),
      add: z.array(z.enum(joiningNames)).optional(),
      remove: z.array(z.union([nodeName, z.enum(joiningNames)])).optional(),
    }),
    meanwhile: z.array(z.lazy(() => step)).min(1),
  }),
  z.strictObject({ lasts: z.number().int().positive() }),
  z.strictObject({ eventually: z.array(z.lazy(() => step)).min(1) }),
]);

const groupShape: z.ZodType<GroupOfFile> = z.strictObject({
  group: z.string(),
  about: z.string(),
  cases: z
    .array(
      z.strictObject({
        name: z.string(),
        because: z.string().optional(),
        except: z.array(z.enum(languages)).optional(),
        down: z.array(nodeName).optional(),
        shared: z.literal(true).optional(),
        long: z.literal(true).optional(),
        needs: z.array(z.enum(['administer'])).optional(),
        steps: z.array(step).min(1),
      }),
    )
    .min(1),
});

/** Returns an operation's arguments, without the fields meant for the runner. */
export function argumentsOf({
  expect: _,
  save: __,
  until: ___,
  times: ____,
  as: _____,
  ...rest
}: OperationStep): JsonObject {
  return rest as unknown as JsonObject;
}

/** The order of the groups. Those that use healthy nodes come first. */
const order: readonly string[] = [
  'basics',
  'siblings',
  'expiry',
  'blind modes',
  'limits',
  'errors',
  'retries',
  'request ids',
  'update',
  'data types',
  'linearizable',
  'transactions',
  'exact counters',
  'batches',
  'find and follow',
  'groups',
  'listing',
  'history',
  'mirrors',
  'typed buckets',
  'caches',
  'connecting',
  'traps',
  'contention',
  'pipelining',
  'cancellation',
  'direct routing',
  'discovery',
  'two clusters',
  'leaders',
  'changing owners',
  'levels',
  'sessions',
  'slow nodes',
  'proxies',
  'failing nodes',
  'ordinary life',
];

/** Loads either the default cases or the long ones. Throws an error with the file and location of any invalid content. */
export function loadGroups(isLong = false): readonly Group[] {
  const folder = join(import.meta.dirname, 'cases');
  const names = readdirSync(folder).filter((name) => name.endsWith('.json'));
  const groups = names.map((name) => readGroup(join(folder, name)));
  const place = ({ group }: Group): number => order.indexOf(group);
  const unknown = groups.find((group) => place(group) < 0);
  if (unknown !== undefined)
    throw new Error(`the group "${unknown.group}" is missing from the order in case-file.ts`);
  return groups
    .map((group) => ({ ...group, cases: group.cases.filter(({ long = false }) => long === isLong) }))
    .filter(({ cases }) => cases.length > 0)
    .sort((a, b) => place(a) - place(b));
}

function readGroup(path: string): Group {
  const parsed = groupShape.safeParse(JSON.parse(readFileSync(path, 'utf8')));
  if (!parsed.success) throw new Error(`${path}: ${z.prettifyError(parsed.error)}`);
  const { group, about, cases } = parsed.data;
  const names = cases.map(({ name }) => name);
  const twice = names.find((name, index) => names.indexOf(name) < index);
  if (twice !== undefined) throw new Error(`${path}: duplicate case name "${twice}"`);
  return { group, about, cases: cases.map((each) => ({ ...each, group })) };
}

/** Returns the name of a case as used on the command line and in known-failures.json. */
export function titleOf({ group, name }: Pick<Case, 'group' | 'name'>): string {
  return `${group}: ${name}`;
}
