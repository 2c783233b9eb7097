/** Builds a validated configuration from the command line of `kindred server`. */

import { readFileSync } from 'node:fs';
import { type Command, Option } from 'commander';
import { ConfigError } from '../config/config-error.ts';
import { type ConfigFile, decodeConfigFile } from '../config/config-file.ts';
import {
  type ConfigFlag,
  type ConfigSources,
  type ParsedConfig,
  parseConfig,
  parseJoinFlag,
  parseMemberFlag,
} from '../config/parse-config.ts';
import { repeatableOption } from '../toolkit/client/request-options.ts';
import { expandHome, resolveDataPath } from '../toolkit/home-path.ts';
import { optionName, optionWords } from '../toolkit/output/suggested-command.ts';
import type { Terminal } from '../toolkit/output/terminal.ts';
import { availableMemory } from './available-memory.ts';

export interface ServerFlags {
  readonly config?: string;
  /** The configuration file, if `withConfigFile` has read it. */
  readonly configFile?: ConfigFile;
  /** The parent process sends the text of the configuration file, so `config` is used only in messages. */
  readonly configOnStdin?: boolean;
  readonly node?: string;
  readonly clusterId?: string;
  readonly replication?: string;
  readonly member: readonly string[];
  readonly join?: readonly string[];
  readonly listen?: string;
  readonly insecure?: boolean;
  readonly data?: string;
  readonly engine?: string;
  readonly logLevel?: string;
  readonly logFormat?: string;
  readonly set: readonly string[];
  /** The number of nodes that the parent process runs, which share the available memory. */
  readonly nodesOnHost?: string;
}

const settingOfFlag = {
  node: 'node',
  clusterId: 'cluster.id',
  replication: 'cluster.replication',
  listen: 'listen.host',
  data: 'storage.path',
  engine: 'storage.engine',
  logLevel: 'log.level',
  logFormat: 'log.format',
} as const;
const settingFlags = Object.keys(settingOfFlag) as (keyof typeof settingOfFlag)[];

/** `--set` can change any setting. The common settings also have their own options. */
export function addServerOptions(command: Command): Command {
  return command
    .option('-c, --config <file>', 'YAML configuration file (default: $KINDRED_CONFIG)')
    .option('-n, --node <id>', 'ID of the member to run, with all its shards')
    .option('--cluster-id <id>', 'name of the cluster, which must be the same on all nodes')
    .option('--replication <count>', 'replication factor (N)')
    .addOption(
      repeatableOption(
        '-m, --member <member>',
        'a member, as [region/]id@host[:client[:peer[:http]]][/zone][*weight][#shards]; repeat for each member, including this node',
        'this node alone',
      ),
    )
    .addOption(
      repeatableOption(
        '--join <host:port>',
        'wait to be added to a running cluster, given the peer address of any member (port 7500 if omitted); repeatable, and safe to keep after the node has joined',
      ),
    )
    .option('--listen <address>', "address to bind to (default: this member's host)")
    .option('--insecure', 'serve other hosts even without TLS and authenticated callers')
    .option('-d, --data <directory>', 'data directory of this node')
    .addOption(
      new Option('--engine <kind>', 'storage engine (lsm is RocksDB, and btree is LMDB)').choices([
        'lsm',
        'btree',
        'memory',
      ]),
    )
    .option('--log-level <level>', 'log level: fatal, error, warn, info, debug, trace or silent')
    .option('--log-format <format>', 'log format: pretty or json')
    .addOption(
      repeatableOption(
        '-s, --set <path=value>',
        'override any setting, such as timeouts.request_ms=3000; repeatable',
      ),
    )
    .addOption(new Option('--config-on-stdin', "read the file's text from standard input").hideHelp())
    .addOption(new Option('--nodes-on-host <count>', 'number of nodes that share the memory').hideHelp());
}

/** Converts the flags back to arguments. The text of `flags.configFile` must be sent to the process's standard input. */
export function serverArguments(flags: ServerFlags): string[] {
  return [
    ...optionWords(flags, 'config', ...settingFlags, 'nodesOnHost'),
    ...(flags.configFile === undefined ? [] : ['--config-on-stdin']),
    ...(flags.insecure === true ? ['--insecure'] : []),
    ...flags.member.flatMap((member) => ['--member', member]),
    ...(flags.join ?? []).flatMap((seed) => ['--join', seed]),
    ...flags.set.flatMap((setting) => ['--set', setting]),
  ];
}

/**
 * Reads the configuration file, unless that has been done. A process reads it only once, because the file may be a pipe, or may be
 * edited for the next restart. Throws ConfigError.
 */
export function withConfigFile<Flags extends ServerFlags>(
  flags: Flags,
  terminal: Pick<Terminal, 'environment'>,
): Flags {
  // If `--config "$FILE"` is used with an unset variable, don't start a node with the default settings.
  if (flags.config === '') throw new ConfigError(['--config is empty: specify a file or omit the option']);
  const name = flags.config ?? terminal.environment['KINDRED_CONFIG'];
  if (flags.configFile !== undefined || name === undefined || name === '') return flags;
  return { ...flags, configFile: openConfigFile(name, flags.configOnStdin === true) };
}

/** Merges the flags, the environment and the configuration file. Throws ConfigError. */
export function loadConfig(
  flags: ServerFlags & Pick<ConfigSources, 'isForAnyMember'>,
  terminal: Pick<Terminal, 'environment' | 'outIsTerminal'>,
): ParsedConfig {
  const nodes = Number(flags.nodesOnHost ?? 1);
  if (!Number.isInteger(nodes) || nodes < 1)
    throw new ConfigError(['--nodes-on-host must be a positive integer']);
  return parseConfig({
    file: withConfigFile(flags, terminal).configFile,
    environment: terminal.environment,
    flags: configFlags(flags),
    terminal: terminal.outIsTerminal,
    resolvePath: resolveDataPath,
    memory: availableMemory(nodes),
    isForAnyMember: flags.isForAnyMember,
  });
}

function openConfigFile(name: string, isOnStdin: boolean): ConfigFile {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(isOnStdin ? 0 : expandHome(name));
  } catch (cause) {
    throw new ConfigError([`${name}: cannot be read: ${(cause as Error).message}`], { cause });
  }
  return decodeConfigFile(name, bytes);
}

function configFlags(flags: ServerFlags): ConfigFlag[] {
  const result: ConfigFlag[] = [];
  for (const setting of flags.set) {
    const split = setting.indexOf('=');
    if (split < 1)
      throw new ConfigError([`--set ${setting}: must be path=value, such as timeouts.request_ms=3000`]);
    const path = setting.slice(0, split);
    result.push({ path, value: setting.slice(split + 1), name: `--set ${path}` });
  }
  for (const flag of settingFlags) {
    const value = flags[flag];
    if (value !== undefined) result.push({ path: settingOfFlag[flag], value, name: optionName(flag) });
  }
  if (flags.insecure === true) result.push({ path: 'insecure', value: true, name: '--insecure' });
  if (flags.member.length > 0) {
    result.push({ path: 'members', value: flags.member.map(parseMemberFlag), name: '--member' });
  }
  if (flags.join !== undefined && flags.join.length > 0) {
    result.push({ path: 'join', value: flags.join.map(parseJoinFlag), name: '--join' });
  }
  return result;
}
