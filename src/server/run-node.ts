import { type Config, ownMember } from '../config/config.ts';
import { planMemory } from '../config/memory-budget.ts';
import type { ParsedConfig } from '../config/parse-config.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import { descriptorLimit } from '../env/descriptor-limit.ts';
import { systemEnv } from '../env/system-env.ts';
import type { JoinClusterOptions, JoinedCluster } from '../node/join-cluster.ts';
import type { Node as NodeType } from '../node/node.ts';
import type { NodeOverrides } from '../node/node-overrides.ts';
import type { Logger } from '../observe/log.ts';
import { causesOf, exitCodeOf, SERVER_EXIT } from '../toolkit/exit-code.ts';
import { notifyStarted, StartReport } from '../toolkit/service-manager.ts';
import { freeMemoryReader } from './available-memory.ts';
import { compileQuicklyAtFirst } from './compiler-tiers.ts';
import { tuneGarbageCollection } from './garbage-collection.ts';
import { limitHeap } from './heap-limits.ts';
import { withListenAddresses } from './listen-address.ts';
import type { NodeLog } from './node-log.ts';
import type { ShardMessage } from './shard-channel.ts';
import type { ShardPorts } from './shard-ports.ts';
import { onStopSignal, type StopMessage } from './stop-signals.ts';

/** The time allowed for closing the stores after the drain deadline, before the process exits anyway. */
const CLOSE_GRACE_MS = 5000;
/** How long a starting node waits before it reports its start anyway. A peer that is up rejects an unusable store much sooner. */
const START_WAIT_MS = 5000;

export type LinkOverrides = Pick<NodeOverrides, 'wrapNetwork'>;

/** Runs the node until it stops for any reason, and returns the exit code. */
export async function runNode(
  { config: given, budget, hasDefaultCacheSizes }: ParsedConfig,
  nodeLog: NodeLog,
  exitWithParent: boolean,
  links: LinkOverrides,
): Promise<number> {
  const { log } = nodeLog;
  const startReport = new StartReport(
    () => (exitWithParent ? tellParent({ kind: 'started' }) : notifyStarted((text) => log.warn(text))),
    START_WAIT_MS,
  );
  const config = await withListenAddresses(given, (level, text) => log[level](text));
  tuneGarbageCollection();
  const finishLimitingHeap = limitHeap(planMemory(config.memory.budgetBytes));
  const { Node, StartAbortedError } = await import('../node/node.ts');
  const { startServer } = await import('../grpc-server/server.ts');
  const ending = nextEnding(log, exitWithParent);
  const migration = new AbortController();
  void ending.then(() => migration.abort(new StartAbortedError()));
  const { startTracing } = await import('./node-tracing.ts');
  const tracing = await startTracing(config, log);
  const shard = exitWithParent ? await shardPortsOf(config, log) : undefined;
  const ports = shard && { openClientPort: shard.openClientPort, openHttpPort: shard.openHttpPort };
  let node: NodeType;
  try {
    const { config: joined, ...overrides } = await memberOf(config, { ...links, ...ports, log }, ending);
    node = await Node.start(
      joined,
      {
        ...overrides,
        ...links,
        ...ports,
        ...(links.wrapNetwork && {
          openEngine: (await import('./slow-disk.ts')).openSlowableEngine,
          offlineUpgrade: true,
        }),
        log,
        openWaitingPort: shard?.openClientPort ?? startServer,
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
  startReport.send();
  finishLimitingHeap();
  compileQuicklyAtFirst(systemEnv().timers);
  node.metrics.logLinesLost.readWith(nodeLog.linesLost);
  const end = await Promise.race([
    ending,
    node.failed.then((error): Ending => ({ kind: 'failed', error })),
    node.removed.then((): Ending => ({ kind: 'removed' })),
  ]);
  shard?.close('client');
  if (end.kind === 'removed' && exitWithParent) tellParent({ kind: 'removed' });
  const code = logEnding(log, end);
  const exitCode = await stopNode(node, code, log, config.timeouts.drainMs);
  await tracing?.close();
  return exitCode;
}

/** Sending fails only if the parent has exited, and this node then stops too. */
function tellParent(message: ShardMessage): void {
  process.send?.(message, () => {});
}

/** Returns `undefined` unless the node is a shard. */
async function shardPortsOf(config: Config, log: Logger): Promise<ShardPorts | undefined> {
  const own = ownMember(config);
  if (own.machine === undefined) return undefined;
  const { ShardPorts } = await import('./shard-ports.ts');
  return new ShardPorts(log, machineEntryOf(own).httpPort);
}

/** Returns the member's configuration. With `--join`, first waits until the node has been added to the cluster. */
async function memberOf(
  config: Config,
  options: JoinClusterOptions,
  givenUp: Promise<unknown>,
): Promise<JoinedCluster> {
  if (config.join.length === 0) return { config };
  const { joinCluster } = await import('../node/join-cluster.ts');
  const { startHttp } = await import('../observe/http.ts');
  return await joinCluster(config, { openHttpPort: startHttp, ...options }, givenUp);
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
function nextEnding(log: Logger, exitWithParent: boolean): Promise<Ending> {
  const { promise, resolve } = Promise.withResolvers<Ending>();
  let signals = 0;
  onStopSignal((signal) => {
    signals++;
    // Under systemd, a shard or a node started with --nodes gets two signals: one from systemd and one from its parent process. Such a node
    // ignores the second signal. To force it to stop, the parent uses SIGKILL.
    if (signals > 1 && !exitWithParent) {
      log.warn(
        { signal },
        'received a second signal: exiting immediately and dropping the requests in flight',
      );
      process.exit(SERVER_EXIT.killed);
    }
    resolve({ kind: 'asked', signal });
  });
  if (exitWithParent) {
    process.on('message', (message: Partial<StopMessage>) => {
      if (message.isStopRequest === true) resolve({ kind: 'asked', signal: 'the parent process asked' });
    });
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
async function stopNode(node: NodeType, code: number, log: Logger, deadlineMs: number): Promise<number> {
  const tooLong = setTimeout(() => {
    log.error({ waitedMs: deadlineMs + CLOSE_GRACE_MS }, 'shutdown timed out: exiting anyway');
    process.exit(code === SERVER_EXIT.ok ? SERVER_EXIT.failed : code);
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
