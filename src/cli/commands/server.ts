import { type Command, Option } from 'commander';
import { type Config, canonicalConfiguration, configurationFile, ownMember } from '../../config/config.ts';
import { ConfigError } from '../../config/config-error.ts';
import { requireTls } from '../../config/open-ports.ts';
import type { ParsedConfig } from '../../config/parse-config.ts';
import { withListenAddresses } from '../../server/listen-address.ts';
import { type LinkOverrides, runNode } from '../../server/run-node.ts';
import {
  addServerOptions,
  loadConfig,
  type ServerFlags,
  withConfigFile,
} from '../../server/server-settings.ts';
import { onStopSignal } from '../../server/stop-signals.ts';
import { requireOwnDirectory } from '../../supervisor/host-directory.ts';
import { HostNodes } from '../../supervisor/host-nodes.ts';
import { type HostNode, planHostNodes, planShards } from '../../supervisor/host-plan.ts';
import { type Level, logLine } from '../../supervisor/log-line.ts';
import { requireStoredShards } from '../../supervisor/shard-count.ts';
import { exitCodeOf, SERVER_EXIT } from '../../toolkit/exit-code.ts';
import type { CommandContext } from '../../toolkit/run-command.ts';
import { notifyStarted, StartReport } from '../../toolkit/service-manager.ts';
import { listUnder } from '../help.ts';
import { withShards } from '../shard-flags.ts';

/** How long a supervisor waits before it reports its start anyway. It is idle while its nodes load, so its limit is longer than theirs. */
const HOST_START_WAIT_MS = 30_000;

interface CommandFlags extends ServerFlags {
  nodes?: string;
  shards?: string;
  salvageInto?: string;
  keepStale?: boolean;
  printConfig?: boolean;
  printAgreement?: boolean;
  exitWithParent?: boolean;
  devLinks?: boolean;
}

export function addServerCommand(program: Command, context: CommandContext): void {
  const command = addServerOptions(
    program
      .command('server')
      .description('run a node')
      .addHelpText(
        'after',
        '\nThe node prints only its log. On SIGTERM, it finishes the requests in flight and exits.',
      ),
  )
    .option(
      '--nodes <ids>',
      'run several members on this host, such as n1,n2, instead of one --node; they must share a zone, and each runs in its own process, which is restarted if it exits',
    )
    .option('--shards <count>', 'number of shards of a joining machine, or auto for one per core')
    .addOption(
      new Option(
        '--salvage-into <directory>',
        'copy what is readable in a corrupt data directory into an empty one, report what was dropped, and exit; the original is not modified',
      ).conflicts(['nodes', 'printConfig', 'printAgreement']),
    )
    .option(
      '--keep-stale',
      'with --salvage-into, also copy the records that may have been replaced or deleted; only for when the other replicas are lost',
    )
    .option('--print-config', 'print the effective configuration as JSON and exit')
    .option('--print-agreement', 'print the settings that all nodes must share as canonical JSON and exit')
    .addOption(new Option('--exit-with-parent', 'stop when the IPC channel to the parent closes').hideHelp())
    .addOption(
      new Option('--dev-links', 'let the parent, kindred dev, cut links and slow the disk').hideHelp(),
    );
  listUnder(command, 'Cluster options:', ['--cluster-id', '--replication', '--member', '--join', '--shards']);
  listUnder(command, 'Network options:', ['--listen', '--insecure']);
  listUnder(command, 'Log options:', ['--log-level', '--log-format']);
  command.action(async ({ nodes, shards, salvageInto, keepStale = false, ...given }: CommandFlags) => {
    const { terminal } = context;
    const isPrinting = given.printConfig === true || given.printAgreement === true;
    let flags = given;
    let loaded: ParsedConfig;
    try {
      flags = withConfigFile(flags, terminal);
      if (nodes !== undefined) {
        if (shards !== undefined) throw new ConfigError(['--shards and --nodes cannot be used together']);
        if (isPrinting) throw new ConfigError(['to print a configuration, use --node instead of --nodes']);
        const ids = nodes.split(',').map((id) => id.trim());
        context.exit(await runHost(await planHostNodes(ids, flags, terminal, isNewMember), flags));
        return;
      }
      if (keepStale && salvageInto === undefined)
        throw new ConfigError(['--keep-stale needs --salvage-into']);
      if (shards !== undefined) flags = withShards(flags, shards, terminal);
      loaded = loadConfig({ ...flags, isForAnyMember: isPrinting && given.printConfig !== true }, terminal);
      if (salvageInto !== undefined) {
        const { salvage } = await import('../salvage.ts');
        context.exit(
          await salvage(loaded.config, { directory: salvageInto, keepsStale: keepStale }, terminal),
        );
        return;
      }
      if (!isPrinting) {
        const { config } = loaded;
        requireTls(config);
        requireStoredShards(config);
        if (!isSupervisedShard(loaded, flags)) await requireOwnDirectory(config, () => isNewMember(config));
      }
      if (!isPrinting && loaded.machine !== undefined) {
        context.exit(await runHost(planShards(loaded.config, flags, terminal), flags));
        return;
      }
      if (flags.devLinks === true && (process.send === undefined || loaded.config.cluster.id !== 'dev'))
        throw new ConfigError(['--dev-links works only in the nodes that "kindred dev" starts']);
    } catch (error) {
      context.exit(reportFailedCheck(error as Error, terminal));
      return;
    }
    if (isPrinting) {
      const { config, machine } = loaded;
      const text =
        flags.printConfig === true
          ? JSON.stringify(configurationFile(config, machine), null, 2)
          : canonicalConfiguration(config);
      terminal.out(`${text}\n`);
      for (const warning of loaded.warnings) terminal.err(`warning: ${warning}\n`);
      return;
    }
    // Do this before opening the log, which also listens for IPC messages and would discard the first one.
    const links: LinkOverrides =
      flags.devLinks === true ? await (await import('../../dev/cuttable-network.ts')).linksFromParent() : {};
    // Storage, gRPC and metrics are slow to load, so load them only once the node is going to start.
    const { openNodeLog } = await import('../../server/node-log.ts');
    const nodeLog = openNodeLog(loaded.config);
    for (const warning of loaded.warnings) nodeLog.log.warn(warning);
    const { bytes: budgetBytes, source } = loaded.budget;
    nodeLog.log.info(
      { budgetBytes, source },
      `the memory budget is ${Math.round(budgetBytes / 2 ** 20)} MiB`,
    );
    context.exit(await runNode(loaded, nodeLog, flags.exitWithParent === true, links));
  });
}

async function isNewMember(config: Config): Promise<boolean> {
  if (config.join.length === 0) return false;
  const { isWaitingToJoin } = await import('../../node/join-cluster.ts');
  return await isWaitingToJoin(config);
}

/** Returns the exit code. Rethrows an error that an operator can't act on. */
function reportFailedCheck(error: Error, terminal: CommandContext['terminal']): number {
  const exitCode = exitCodeOf(error);
  if (exitCode === SERVER_EXIT.failed) throw error;
  if (error instanceof ConfigError) terminal.err(`${error.message}\n`);
  else terminal.out(`${logLine('fatal', `the node could not start: ${error.message}`, { exitCode })}\n`);
  return exitCode;
}

/** The supervisor has checked the directory for its shards. */
function isSupervisedShard(
  { config, machine }: ParsedConfig,
  flags: { readonly exitWithParent?: boolean },
): boolean {
  return flags.exitWithParent === true && machine === undefined && ownMember(config).machine !== undefined;
}

/** Starts the nodes of this host, and waits until all have stopped. Returns the exit code. */
async function runHost(
  nodes: readonly HostNode[],
  flags: { readonly exitWithParent?: boolean },
): Promise<number> {
  const log = (level: Level, text: string): void =>
    void process.stdout.write(`${logLine(level, text, {})}\n`);
  const startReport = new StartReport(() => notifyStarted((text) => log('warn', text)), HOST_START_WAIT_MS);
  // The supervisor listens at the address of its first node.
  const [first, ...others] = nodes as [HostNode, ...HostNode[]];
  const config = await withListenAddresses(first.config, log);
  const host = new HostNodes([{ ...first, config }, ...others], startReport);
  let signals = 0;
  onStopSignal(() => {
    signals++;
    if (signals > 1) process.exit(SERVER_EXIT.killed);
    host.stop();
  });
  if (flags.exitWithParent === true) {
    process.once('disconnect', () => host.stop());
    // The parent may have ended while this program was being loaded.
    if (!process.connected) host.stop();
  }
  return await host.run();
}
