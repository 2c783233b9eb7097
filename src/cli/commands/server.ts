import { type Command, Option } from 'commander';
import { asWritten, type Config, canonicalConfiguration } from '../../config/config.ts';
import { ConfigError } from '../../config/config-error.ts';
import { planMemory } from '../../config/memory-budget.ts';
import type { ParsedConfig } from '../../config/parse-config.ts';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { descriptorLimit } from '../../env/descriptor-limit.ts';
import { systemEnv } from '../../env/system-env.ts';
import type { Node as NodeType } from '../../node/node.ts';
import type { NodeOverrides } from '../../node/node-overrides.ts';
import type { Logger } from '../../observe/log.ts';
import { HostNodes, planHostNodes } from '../../supervisor/host-nodes.ts';
import { causesOf, exitCodeOf, SERVER_EXIT } from '../exit-code.ts';
import type { Terminal } from '../output/terminal.ts';
import type { CommandContext } from '../run-command.ts';
import { freeMemoryReader } from '../server/available-memory.ts';
import { compileQuicklyAtFirst } from '../server/compiler-tiers.ts';
import { tuneGarbageCollection } from '../server/garbage-collection.ts';
import { limitHeap } from '../server/heap-limits.ts';
import type { NodeLog } from '../server/node-log.ts';
import { addServerOptions, loadConfig, type ServerFlags } from '../server/server-settings.ts';
import { onStopSignal } from '../server/stop-signals.ts';

/** The time allowed for closing the stores after the drain deadline, before the process exits anyway. */
const CLOSE_GRACE_MS = 5000;

export function addServerCommand(program: Command, context: CommandContext): void {
  const command = addServerOptions(
    program
      .command('server')
      .description('run a node')
      .addHelpText(
        'after',
        '\nThe node prints only its log. On SIGTERM, it finishes the requests in flight and exits.\n\n' +
          'Examples:\n' +
          '  kindred server --config kindred.yaml --node n1\n' +
          '  kindred server --member n4@10.0.0.4 --join 10.0.0.1:7500',
      ),
  )
    .option(
      '--nodes <ids>',
      'run several members on this host, such as n1,n2, instead of one --node; they must share a zone, and each runs in its own process, which is restarted if it exits',
    )
    .option('--print-config', 'print the effective configuration as JSON and exit')
    .option('--print-agreement', 'print the settings that all nodes must share as canonical JSON and exit')
    .addOption(new Option('--exit-with-parent', 'stop when the IPC channel to the parent closes').hideHelp())
    .addOption(
      new Option('--dev-links', 'let the parent, kindred dev, cut links and slow the disk').hideHelp(),
    );
  command.action(
    async (
      flags: ServerFlags & {
        nodes?: string;
        printConfig?: boolean;
        printAgreement?: boolean;
        exitWithParent?: boolean;
        devLinks?: boolean;
      },
    ) => {
      const { terminal } = context;
      if (flags.nodes !== undefined) {
        context.exit(await runHost(flags.nodes, flags, terminal));
        return;
      }
      let loaded: ParsedConfig;
      try {
        loaded = loadConfig(flags, terminal);
        if (flags.devLinks === true && (process.send === undefined || loaded.config.cluster.id !== 'dev'))
          throw new ConfigError(['--dev-links works only in the nodes that "kindred dev" starts']);
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        terminal.err(`${error.message}\n`);
        context.exit(SERVER_EXIT.usage);
        return;
      }
      if (flags.printConfig === true || flags.printAgreement === true) {
        // Omit `founding`, which isn't a setting, so that the output can be used as a configuration file.
        const { founding: _, ...config } = loaded.config;
        const text =
          flags.printConfig === true
            ? JSON.stringify(asWritten(config), null, 2)
            : canonicalConfiguration(config);
        terminal.out(`${text}\n`);
        for (const warning of loaded.warnings) terminal.err(`warning: ${warning}\n`);
        return;
      }
      // Do this before opening the log, which also listens for IPC messages and would discard the first one.
      const links: LinkOverrides =
        flags.devLinks === true
          ? await (await import('../../dev/cuttable-network.ts')).linksFromParent()
          : {};
      // Storage, gRPC and metrics are slow to load, so load them only once the node is going to start.
      const { openNodeLog } = await import('../server/node-log.ts');
      const nodeLog = openNodeLog(loaded.config);
      for (const warning of loaded.warnings) nodeLog.log.warn(warning);
      const { bytes: budgetBytes, source } = loaded.budget;
      nodeLog.log.info(
        { budgetBytes, source },
        `the memory budget is ${Math.round(budgetBytes / 2 ** 20)} MiB`,
      );
      context.exit(await runNode(loaded, nodeLog, flags.exitWithParent === true, links));
    },
  );
}

/** Starts the nodes of this host, and waits until all have stopped. Returns the exit code. */
async function runHost(ids: string, { nodes: _, ...flags }: HostFlags, terminal: Terminal): Promise<number> {
  let host: HostNodes;
  try {
    const planned = planHostNodes(
      ids.split(',').map((id) => id.trim()),
      flags,
      terminal,
    );
    host = new HostNodes(planned);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    terminal.err(`${error.message}\n`);
    return SERVER_EXIT.usage;
  }
  let signals = 0;
  onStopSignal(() => {
    signals++;
    if (signals > 1) process.exit(SERVER_EXIT.killed);
    host.stop();
  });
  return await host.run();
}

type LinkOverrides = Pick<NodeOverrides, 'wrapNetwork'>;
type HostFlags = ServerFlags & { readonly nodes?: string };

/** Runs the node until it stops for any reason, and returns the exit code. */
async function runNode(
  { config, budget, hasDefaultCacheSizes }: ParsedConfig,
  nodeLog: NodeLog,
  exitWithParent: boolean,
  links: LinkOverrides,
): Promise<number> {
  tuneGarbageCollection();
  const finishLimitingHeap = limitHeap(planMemory(config.memory.budgetBytes));
  const { log } = nodeLog;
  const { Node, StartAbortedError } = await import('../../node/node.ts');
  const ending = nextEnding(nodeLog, exitWithParent);
  const migration = new AbortController();
  void ending.then(() => migration.abort(new StartAbortedError()));
  const { startTracing } = await import('../server/node-tracing.ts');
  const tracing = await startTracing(config, log);
  let node: NodeType;
  try {
    const { config: joined, ...overrides } = await memberOf(config, { ...links, log }, ending);
    node = await Node.start(
      joined,
      {
        ...overrides,
        ...links,
        ...(links.wrapNetwork && {
          openEngine: (await import('../../supervisor/slow-disk.ts')).openSlowableEngine,
        }),
        log,
        tracer: tracing?.tracer,
        migrationSignal: migration.signal,
        processMetrics: true,
        descriptorsMax: descriptorLimit(),
        freeMemoryShare: hasDefaultCacheSizes ? freeMemoryReader(budget.source) : undefined,
      },
      ending,
    );
  } catch (error) {
    if (error instanceof StartAbortedError || (error as Error).name === 'JoinAbortedError')
      return logEnding(log, await ending);
    const code = exitCodeOf(error as Error);
    logFatal(log, error as Error, 'the node could not start', code, startAdvice(error as Error, config));
    return code;
  }
  finishLimitingHeap();
  compileQuicklyAtFirst(systemEnv().timers);
  node.metrics.logLinesLost.readWith(nodeLog.linesLost);
  const end = await Promise.race([
    ending,
    node.failed.then((error): Ending => ({ kind: 'failed', error })),
    node.removed.then((): Ending => ({ kind: 'removed' })),
  ]);
  const code = logEnding(log, end);
  const exitCode = await stopNode(node, code, nodeLog, config.timeouts.drainMs);
  await tracing?.close();
  return exitCode;
}

/** Returns the member's configuration. With `--join`, first waits until the node has been added to the cluster. */
async function memberOf(
  config: Config,
  options: LinkOverrides & { readonly log: Logger },
  givenUp: Promise<unknown>,
): Promise<{ readonly config: Config; readonly joined?: ClusterMap }> {
  if (config.join.length === 0) return { config };
  const { joinCluster } = await import('../../node/join-cluster.ts');
  const { startHttp } = await import('../../observe/http.ts');
  return await joinCluster(config, { ...options, openHttpPort: startHttp }, givenUp);
}

/** The reason for stopping a running node. */
type Ending =
  | { readonly kind: 'asked'; readonly signal: string }
  /** The parent process exited without stopping this node. */
  | { readonly kind: 'abandoned' }
  /** The node has transferred all its data and has been removed from the cluster. */
  | { readonly kind: 'removed' }
  | { readonly kind: 'failed'; readonly error: Error };

/** Resolves on a stop signal, or when the parent process exits. */
function nextEnding({ log, forceExit }: NodeLog, exitWithParent: boolean): Promise<Ending> {
  const { promise, resolve } = Promise.withResolvers<Ending>();
  let signals = 0;
  onStopSignal((signal) => {
    signals++;
    // Under systemd, a node started with --nodes gets two signals: one from systemd and one from its parent process. Such a node
    // ignores the second signal. To force it to stop, the parent uses SIGKILL.
    if (signals > 1 && !exitWithParent) {
      log.warn(
        { signal },
        'received a second signal: exiting immediately and dropping the requests in flight',
      );
      forceExit(SERVER_EXIT.killed);
    }
    resolve({ kind: 'asked', signal });
  });
  if (exitWithParent) {
    process.once('disconnect', () => resolve({ kind: 'abandoned' }));
    // The parent may have ended while this program was being loaded.
    if (!process.connected) resolve({ kind: 'abandoned' });
  }
  return promise;
}

/** Logs why the node is stopping, and returns the exit code. Service managers treat 0 as an intentional stop. */
function logEnding(log: Logger, end: Ending): number {
  switch (end.kind) {
    case 'asked':
      log.info({ reason: end.signal }, 'stopping: finishing the requests in flight');
      return SERVER_EXIT.ok;
    case 'abandoned':
      log.warn({ reason: 'the parent process exited' }, 'stopping: finishing the requests in flight');
      return SERVER_EXIT.failed;
    case 'removed':
      log.info(
        { reason: 'the node was removed' },
        'stopping: the cluster has removed this node and has all its data',
      );
      return SERVER_EXIT.ok;
    case 'failed': {
      const code = exitCodeOf(end.error);
      logFatal(
        log,
        end.error,
        'the node failed and is stopping',
        code,
        'it will acknowledge no more requests',
      );
      return code;
    }
  }
}

/**
 * Drains and closes the node. Returns `code`, unless `code` is 0 and the shutdown fails, in which case it returns an error code.
 */
async function stopNode(
  node: NodeType,
  code: number,
  { log, forceExit }: NodeLog,
  deadlineMs: number,
): Promise<number> {
  const tooLong = setTimeout(() => {
    log.error({ waitedMs: deadlineMs + CLOSE_GRACE_MS }, 'shutdown timed out: exiting anyway');
    forceExit(code === SERVER_EXIT.ok ? SERVER_EXIT.failed : code);
  }, deadlineMs + CLOSE_GRACE_MS);
  try {
    await node.stop({ deadlineMs });
    log.info('stopped');
    return code;
  } catch (error) {
    log.error({ error }, 'shutdown failed');
    return code === SERVER_EXIT.ok ? exitCodeOf(error as Error) : code;
  } finally {
    clearTimeout(tooLong);
  }
}

/** Logs the stack trace only for bugs or at debug level. For an error that an operator can act on, the message is enough. */
function logFatal(log: Logger, error: Error, what: string, exitCode: number, advice: string): void {
  if (exitCode === SERVER_EXIT.failed) {
    log.fatal({ error, exitCode }, what);
    return;
  }
  const { message } = error;
  log.fatal({ exitCode }, [`${what}: ${message}`, advice].filter((part) => part !== '').join('; '));
  log.debug({ error }, 'stack trace of the failure');
}

/** Returns advice if the node failed to listen on a port, or an empty string for any other error. */
export function startAdvice(error: Error, config: Config): string {
  if (exitCodeOf(error) !== SERVER_EXIT.portInUse) return '';
  const own = config.members.find((member) => member.id === config.node);
  const ports = `${own?.clientPort}, ${own?.peerPort}, ${own?.httpPort}`;
  const { host } = config.listen;
  const text = textOf(error);
  if (/EADDRNOTAVAIL|ENOTFOUND|EAI_/.test(text))
    return `${host} is not an address of this machine: set listen.host (--listen) to a local address or to 0.0.0.0`;
  if (/EACCES/.test(text))
    return `this user is not permitted to listen on one of the ports ${ports}: choose ports of 1024 or higher for members.${config.node}`;
  return `one of the ports ${ports} on ${host} is in use; stop the process that uses it, or change the ports of members.${config.node}`;
}

function textOf(error: Error): string {
  return causesOf(error)
    .map(({ code, message }) => `${code} ${message}`)
    .join(' ');
}
