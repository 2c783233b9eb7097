/**
 * Builds a node with the product's own wiring, on an in-memory engine. The node opens no port and starts no background work, so a test
 * starts only the parts that it needs. Inject faults through the engine or the environment, or with `replace`.
 */

import { setImmediate } from 'node:timers/promises';
import type { Config } from '../../../src/config/config.ts';
import { parseConfig } from '../../../src/config/parse-config.ts';
import type { ClusterMap } from '../../../src/core/cluster-map/cluster-map.ts';
import { newestFormat } from '../../../src/core/format-numbers.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import type { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { ownHello } from '../../../src/membership/own-hello.ts';
import { createFoundation, type Foundation } from '../../../src/node/foundation.ts';
import type { NodeOverrides } from '../../../src/node/node-overrides.ts';
import { type NodeParts, wireNode } from '../../../src/node/wiring.ts';
import { createLogger } from '../../../src/observe/log.ts';
import type { CallBody, ReplyBody } from '../../../src/peer-link/peer-calls.ts';
import type { PeerCallHandler, PeerCallHandlers, PeerResponse } from '../../../src/peer-link/served-calls.ts';
import type { StorageEngine } from '../../../src/storage/engine.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { MemoryNetwork } from '../fakes/memory-network.ts';
import type { DeepPartial } from '../fakes/partial.ts';

export interface NodeOptions extends NodeOverrides {
  /** Defaults to the first member. */
  readonly self?: string;
  /** Each member's ID, or its entry in a configuration file. By default, n1 is alone. */
  readonly members?: readonly (string | { readonly id: string; readonly [setting: string]: unknown })[];
  readonly partitions?: number;
  /** Replaces the default bucket. */
  readonly buckets?: readonly Bucket[];
  /** Settings by their paths, such as `hints.bytes_max`. */
  readonly settings?: Readonly<Record<string, unknown>>;
  /** Wiring a second node on the same engine simulates a crash and a restart. */
  readonly engine?: StorageEngine;
  /** Runs before the store opens. */
  readonly prepare?: (foundation: Foundation) => void;
}

export interface WiredNode extends NodeParts {
  /** The lines of the node's log, at all levels. */
  readonly logged: readonly {
    readonly level: string;
    readonly msg: string;
    readonly [field: string]: unknown;
  }[];
}

/** Parsing takes about a third of the time to build a node, and most tests of a file have the same settings. */
const parsed = new Map<string, Config>();

export function configOf({ members = ['n1'], partitions = 64, ...options }: NodeOptions = {}): Config {
  const entries = members.map((member, at) => ({
    host: `127.0.0.${at + 1}`,
    ...(typeof member === 'string' ? { id: member } : member),
  }));
  const settings = {
    node: options.self ?? entries[0]?.id,
    members: entries,
    'storage.engine': 'memory',
    ...options.settings,
  };
  const flags = Object.entries(settings).map(([path, value]) => ({ path, value, name: path }));
  const name = JSON.stringify(settings);
  const config = parsed.get(name) ?? parseConfig({ flags }).config;
  parsed.set(name, config);
  // These two skip validation, so that a test can use values that are too small for a real cluster.
  return {
    ...config,
    cluster: { ...config.cluster, partitions },
    buckets: options.buckets ?? config.buckets,
  };
}

export async function wiredNode(options: NodeOptions = {}): Promise<WiredNode> {
  const { engine, env = systemEnv() } = options;
  const config = configOf(options);
  const logged: WiredNode['logged'][number][] = [];
  const target = { write: (line: string) => logged.push(JSON.parse(line)) };
  const overrides: NodeOverrides = {
    log: createLogger({ level: 'debug', format: 'json' }, { node: config.node, target }),
    env,
    network: new MemoryNetwork({ env }),
    ...(engine && { openEngine: async () => engine }),
    ...options,
  };
  const foundation = await createFoundation(config, overrides);
  options.prepare?.(foundation);
  const wiring = wireNode(config, overrides, foundation);
  return Object.assign(await (env instanceof FakeEnv ? settled(env, wiring) : wiring), { logged });
}

/** Runs the environment's deferred callbacks, such as disk writes, until `work` has ended. Time doesn't advance. */
export async function settled<Result>(env: FakeEnv, work: Promise<Result>): Promise<Result> {
  const pending = Symbol();
  do env.settle();
  while ((await Promise.race([work, setImmediate(pending)])) === pending);
  return await work;
}

/** Replaces members of a built part, including its getters. The other parts of the node see the replacements. */
export function replace<Part extends object>(part: Part, members: DeepPartial<NoInfer<Part>>): void {
  Object.defineProperties(part, Object.getOwnPropertyDescriptors(members));
}

/** Gives the node its next cluster map, without a vote. */
export function adoptMap({ layout }: Pick<NodeParts, 'layout'>, changes: Partial<ClusterMap> = {}): void {
  layout.adopt({ ...layout.map, number: layout.version + 1, ...changes });
}

/** Returns the handshake that the node would send. */
export function helloOf({ layout, store, config, startedAtMicros: generation }: NodeParts): Hello {
  return ownHello(layout, store.identity, {
    clusterId: config.cluster.id,
    generation,
    reads: newestFormat,
  }).hello();
}

/** Executes a peer's call on the node, without a network. */
export async function replyOf(
  { peerCalls, layout }: { readonly peerCalls: Partial<PeerCallHandlers> } & Pick<NodeParts, 'layout'>,
  caller: string,
  call: CallBody,
): Promise<ReplyBody> {
  const handler = peerCalls[call.$case as keyof typeof peerCalls] as PeerCallHandler<
    CallBody['value'],
    PeerResponse
  >;
  const response = await handler(call.value, {
    node: caller,
    mapVersion: layout.version,
    deadlineMs: Number.POSITIVE_INFINITY,
  });
  if (!('after' in response)) return response;
  await response.after;
  return response.reply;
}

/** Limits a record to 64 KiB. */
export const smallRecords = {
  'limits.record_bytes_max': 65_536,
  buckets: [{ name: 'default', value_bytes_max: 1024 }],
} as const;

export function errorsOf({ logged }: WiredNode): WiredNode['logged'] {
  return logged.filter(({ level, error }) => level === 'error' || error !== undefined);
}

const defaults = configOf().buckets[0] as Bucket;

/** Returns a bucket with the default settings. */
export function bucketOf(name: string, replication: number, changes: Partial<Bucket> = {}): Bucket {
  return { ...defaults, name, replication, ...changes };
}

export function keyOf(key: string, bucket = 'default'): Uint8Array {
  return recordKeyOf(bucket, Buffer.from(key));
}
