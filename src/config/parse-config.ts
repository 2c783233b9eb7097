/**
 * Merges the configuration sources, validates each field (`schema.ts`), then checks the constraints between fields. Each error
 * names the value's source, the field, any conflicting field and the fix.
 */

import { parse } from 'yaml';
import { machineEntries } from '../core/cluster-map/shards.ts';
import { partitionShortage } from '../core/layout/partition-shortage.ts';
import { completeConfig } from './complete-config.ts';
import { type Config, ownMember } from './config.ts';
import { ConfigError } from './config-error.ts';
import { type ConfigFile, readConfigFile } from './config-file.ts';
import { type Environment, readEnvironment } from './environment.ts';
import { isLoopback } from './host.ts';
import { joiningNode } from './joining-node.ts';
import {
  type AvailableMemory,
  budgetBytesMin,
  chooseBudget,
  type MemoryBudget,
  shardBudgetBytesAdvised,
} from './memory-budget.ts';
import { nearest } from './nearest-name.ts';
import { type Path, type Problem, pathText } from './problem.ts';
import { regionWarnings } from './regions.ts';
import { checkRelations } from './relations.ts';
import { checkShape, knobs, type Setting } from './schema.ts';
import type { RawConfig } from './settings.ts';
import { ownEntry } from './shards.ts';
import { sharedHostWarnings } from './shared-hosts.ts';

/** Flags override the environment, which overrides the file. */
export interface ConfigSources {
  readonly file?: ConfigFile | undefined;
  /** Only `KINDRED_*` variables are read. */
  readonly environment?: Environment | undefined;
  /** Applied in order. */
  readonly flags?: readonly ConfigFlag[] | undefined;
  /** True if logs go to a terminal. This determines the default for `log.format`. */
  readonly terminal?: boolean | undefined;
  /** Expands paths such as `~/kindred`. By default, paths are left unchanged. */
  readonly resolvePath?: ResolvePath | undefined;
  /** Determines the default for `memory.budget_bytes`. Defaults to a large machine. */
  readonly memory?: AvailableMemory | undefined;
  /** True if the caller needs only what all members share. `node` then defaults to the first member. */
  readonly isForAnyMember?: boolean | undefined;
}

export type ResolvePath = (
  text: string,
) =>
  | { readonly kind: 'path'; readonly path: string }
  | { readonly kind: 'problem'; readonly message: string };

export interface ConfigFlag {
  /** For example, `timeouts.request_ms`. */
  readonly path: string;
  /** Text to parse, or an already parsed value such as a list of members. */
  readonly value: unknown;
  /** The flag's name for error messages, such as `--engine`. */
  readonly name: string;
}

/** A valid configuration, with warnings about any settings that look like mistakes. */
export interface ParsedConfig {
  readonly config: Config;
  /** Set if `node` names a machine with shards. `config` and `budget` then describe its first shard. */
  readonly machine?: string;
  readonly budget: MemoryBudget;
  /** True if neither `memory.budget_bytes` nor `storage.record_cache_bytes` is set. */
  readonly hasDefaultCacheSizes: boolean;
  readonly warnings: readonly string[];
}

/** Throws a ConfigError that lists every problem found. */
export function parseConfig(sources: ConfigSources): ParsedConfig {
  const gathered = gather(sources);
  const shape = checkShape(gathered.input);
  if (shape.kind === 'invalid') {
    throw new ConfigError(
      shape.problems.map(
        ({ path, message }) => `${gathered.origin(path)}: ${pathText(path) || 'the file'}: ${message}`,
      ),
    );
  }
  const problems: Problem[] = [];
  const isJoining = shape.raw.join.length > 0;
  const node = shape.raw.node ?? (sources.isForAnyMember === true ? shape.raw.members[0]?.id : undefined);
  const raw = isJoining ? joiningNode(shape.raw, problems) : { ...shape.raw, node };
  const config = raw && checkedConfig(raw, sources, problems);
  if (raw === undefined || config === undefined || problems.length > 0) {
    throw new ConfigError(problems.map((problem) => withOrigin(problem, gathered.origin)));
  }
  const founding = isJoining ? foundingPart(shape.raw, config.node, sources) : undefined;
  const budget = budgetOf(raw, sources);
  const { machine, shards = 1, host } = ownMember(config);
  const nodesOnHost = isLoopback(host) ? 1 : (sources.memory?.nodes ?? 1);
  return {
    ...(machine !== undefined && raw.node !== config.node && { machine }),
    budget,
    hasDefaultCacheSizes: budget.source !== 'setting' && raw.storage.record_cache_bytes === undefined,
    config: { ...config, ...(founding && { founding }), ...(nodesOnHost > 1 && { nodesOnHost }) },
    warnings: [
      ...gathered.warnings,
      ...warningsOf(config, raw, sources.file),
      // A node that only joins gets the number of partitions from the cluster.
      ...partitionWarnings(isJoining ? founding : config),
      ...memoryWarnings(config, budget, shards, sources.memory),
    ],
  };
}

/** The shards of a machine divide its memory equally. */
function budgetOf(raw: RawConfig, { memory }: ConfigSources): MemoryBudget {
  const shards = ownEntry(raw)?.shards ?? 1;
  const setting = raw.memory.budget_bytes;
  return chooseBudget(
    setting && Math.floor(setting / shards),
    memory && { ...memory, nodes: memory.nodes * shards },
  );
}

/** Returns `Config.founding`, or undefined if the file doesn't list the node or would be invalid without `join`. */
function foundingPart(raw: RawConfig, node: string, sources: ConfigSources): Config['founding'] {
  if (ownEntry({ node, members: raw.members }) === undefined) return undefined;
  const problems: Problem[] = [];
  const config = checkedConfig(raw, sources, problems);
  if (config === undefined || problems.length > 0) return undefined;
  const { cluster, members, buckets, gossip } = config;
  return { cluster, members, buckets, gossip };
}

/** Parses `[region/]id@host[:client[:peer[:http]]][/zone][*weight][#shards]`, as in `eu/n1@10.0.0.1:7400:7500:7600/rack-a*2#8`. */
export function parseMemberFlag(text: string): Record<string, unknown> {
  const match =
    /^(?:(?<region>[^@/]+)\/)?(?<id>[^@]+)@(?<host>\[[^\]]+\]|[^:/*#[\]]+)(?::(?<client>\d+)(?::(?<peer>\d+)(?::(?<http>\d+))?)?)?(?:\/(?<zone>[^*#]+))?(?:\*(?<weight>[\d.]+))?(?:#(?<shards>\d+))?$/.exec(
      text,
    );
  const parts = match?.groups;
  if (parts === undefined) {
    throw new ConfigError([
      `--member ${text}: must be [region/]id@host[:client_port[:peer_port[:http_port]]][/zone][*weight][#shards], such as n1@10.0.0.1:7400:7500:7600/rack-a`,
    ]);
  }
  return {
    id: parts['id'],
    host: parts['host']?.replace(/^\[|\]$/g, ''),
    ...(parts['client'] !== undefined && { client_port: Number(parts['client']) }),
    ...(parts['peer'] !== undefined && { peer_port: Number(parts['peer']) }),
    ...(parts['http'] !== undefined && { http_port: Number(parts['http']) }),
    ...(parts['region'] !== undefined && { region: parts['region'] }),
    ...(parts['zone'] !== undefined && { zone: parts['zone'] }),
    ...(parts['weight'] !== undefined && { weight: Number(parts['weight']) }),
    ...(parts['shards'] !== undefined && { shards: Number(parts['shards']) }),
  };
}

/** Parses `host[:peer_port]`. */
export function parseJoinFlag(text: string): Record<string, unknown> {
  const parts = /^(?<host>\[[^\]]+\]|[^:/[\]]+)(?::(?<port>\d+))?$/.exec(text)?.groups;
  if (parts === undefined) {
    throw new ConfigError([`--join ${text}: must be host[:peer_port] of a member, such as 10.0.0.1:7500`]);
  }
  return {
    host: parts['host']?.replace(/^\[|\]$/g, ''),
    ...(parts['port'] !== undefined && { peer_port: Number(parts['port']) }),
  };
}

type Origin = (path: Path) => string;

interface Gathered {
  readonly input: unknown;
  readonly warnings: readonly string[];
  readonly origin: Origin;
}

/** Merges the sources and records where each value came from. */
function gather(sources: ConfigSources): Gathered {
  const settable = new Map(
    knobs()
      .filter((setting) => !setting.path.includes('[]'))
      .map((setting) => [setting.path, setting]),
  );
  const set = new Map<string, string>();
  const { input, lineOf, warnings } =
    sources.file === undefined
      ? { input: {}, lineOf: () => undefined, warnings: [] }
      : readConfigFile(sources.file);
  for (const { path, value, name } of [
    ...readEnvironment(sources.environment ?? {}, settable.keys()),
    ...(sources.flags ?? []),
  ]) {
    const setting = settable.get(path);
    if (setting === undefined) throw new ConfigError([`${name}: ${noSuchField(path, [...settable.keys()])}`]);
    assign(input, path, typeof value === 'string' ? readText(setting, value, name) : value);
    set.set(path, name);
  }
  const origin: Origin = (path) => {
    for (let length = path.length; length > 0; length--) {
      const name = set.get(path.slice(0, length).join('.'));
      if (name !== undefined) return name;
    }
    const line = lineOf(path);
    if (line !== undefined && sources.file !== undefined) return `${sources.file.name}:${line}`;
    return sources.file === undefined ? 'default' : `${sources.file.name} (default)`;
  };
  return { input, warnings, origin };
}

function noSuchField(path: string, known: readonly string[]): string {
  const near = nearest(path, known);
  if (near !== undefined) return `there is no field ${path}; did you mean ${near}?`;
  const section = path.slice(0, path.indexOf('.') + 1);
  const beside = section === '' ? [] : known.filter((one) => one.startsWith(section));
  return `there is no field ${path}${beside.length === 0 ? '' : `; valid fields: ${beside.join(', ')}`}`;
}

function readText(setting: Setting, text: string, name: string): unknown {
  if (setting.reads === 'text') return text;
  try {
    return parse(text);
  } catch (cause) {
    throw new ConfigError([`${name}: is not valid YAML: ${(cause as Error).message.split('\n')[0]}`], {
      cause,
    });
  }
}

function assign(input: Record<string, unknown>, path: string, value: unknown): void {
  const parts = path.split('.');
  let at = input;
  for (const part of parts.slice(0, -1)) {
    const next = at[part];
    // If a scalar appears where a section is expected, leave it in place so that the schema reports the error.
    if (next !== undefined && next !== null && typeof next !== 'object') return;
    at[part] = next ?? {};
    at = at[part] as Record<string, unknown>;
  }
  at[parts.at(-1) as string] = value;
}

function checkedConfig(raw: RawConfig, sources: ConfigSources, problems: Problem[]): Config | undefined {
  const resolvePath = (field: Path, text: string): string => {
    const resolved = sources.resolvePath?.(text) ?? { kind: 'path', path: text };
    if (resolved.kind === 'path') return resolved.path;
    problems.push({ paths: [field], message: resolved.message });
    return text;
  };
  const budgetBytes = budgetOf(raw, sources).bytes;
  if (budgetBytes < budgetBytesMin) {
    const message = `is for the whole machine, but each of its shards needs at least ${budgetBytesMin / 2 ** 20} MiB: raise it, or remove it`;
    problems.push({ paths: [['memory', 'budget_bytes']], message });
    return undefined;
  }
  const config = completeConfig(
    raw,
    { resolvePath, isTerminal: sources.terminal === true, budgetBytes },
    problems,
  );
  if (config !== undefined) checkRelations(config, raw, problems);
  return config;
}

function warningsOf(config: Config, raw: RawConfig, file: ConfigFile | undefined): string[] {
  const warnings: string[] = [];
  if (file !== undefined && raw.members.length === 0) {
    warnings.push(
      `${file.name} lists no members, so this node forms a single-node cluster. If that is not intended, the file is incomplete`,
    );
  }
  const zones = new Set(config.members.map((member) => member.zone)).size;
  if (config.members[0]?.region !== undefined) warnings.push(...regionWarnings(config));
  else if (zones < config.cluster.replication && config.members.length > 1) {
    warnings.push(
      `members are in ${zones} zone${zones === 1 ? '' : 's'} and cluster.replication is ${config.cluster.replication}: replicas of a key will share a zone`,
    );
  }
  warnings.push(...sharedHostWarnings(machineEntries(config.members), config.cluster.replication));
  if (config.storage.engine === 'memory') {
    warnings.push('storage.engine is memory: this node loses all its data when it stops');
  }
  return warnings;
}

/** A cluster on the loopback interface is meant for development, so it gets no warning. */
function partitionWarnings(config: Pick<Config, 'cluster' | 'members'> | undefined): string[] {
  if (config === undefined || config.members.every(({ host }) => isLoopback(host))) return [];
  const { partitions } = config.cluster;
  const shortage = partitionShortage(config.members, partitions);
  if (shortage === undefined) return [];
  return [
    `cluster.partitions is too small: ${shortage.text}. For a new cluster, set it to ${shortage.advisedPartitions}. It cannot change once the cluster has data`,
  ];
}

function memoryWarnings(
  config: Config,
  budget: MemoryBudget,
  shards: number,
  available: AvailableMemory | undefined,
): string[] {
  const warnings: string[] = [];
  const inMib = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`;
  if (shards > 1 && budget.bytes < shardBudgetBytesAdvised) {
    const problem =
      budget.source === 'minimum'
        ? `there is too little memory for ${shards} shards, which need at least ${inMib(budget.bytes)} each, so the kernel may kill them under load`
        : `each of the ${shards} shards has a memory budget of only ${inMib(budget.bytes)}, which leaves little for caches and queues`;
    const fix =
      budget.source === 'setting' ? 'raise memory.budget_bytes to' : 'add memory until the budget is';
    warnings.push(
      `${problem}: ${fix} ${inMib(shards * shardBudgetBytesAdvised)}, or use a machine with fewer shards (docs/operating/memory.md)`,
    );
  } else if (budget.source === 'minimum') {
    warnings.push(
      `there is too little memory for the smallest memory budget, ${inMib(budget.bytes)} per node, so the kernel may kill this node under load: add memory, or run fewer nodes here`,
    );
  }
  const limitBytes = Math.min(available?.containerBytes || Infinity, available?.machineBytes ?? Infinity);
  if (budget.source === 'setting' && shards * budget.bytes > limitBytes) {
    warnings.push(
      `memory.budget_bytes is ${inMib(shards * budget.bytes)}, but only ${inMib(limitBytes)} is available: lower it, or remove it`,
    );
  }
  if (config.storage.recordCacheBytes > budget.bytes / 2) {
    warnings.push(
      `storage.record_cache_bytes is more than half of the memory budget of ${inMib(budget.bytes)}, so the node may exceed the budget: remove it to use a size that fits, or raise memory.budget_bytes`,
    );
  }
  return warnings;
}

function withOrigin(problem: Problem, origin: Origin): string {
  const [first, second] = problem.paths;
  const also = second === undefined ? '' : ` [${pathText(second)}: ${origin(second)}]`;
  return first === undefined
    ? problem.message
    : `${origin(first)}: ${pathText(first)}: ${problem.message}${also}`;
}
