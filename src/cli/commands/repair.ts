import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { namedIn } from '../../core/released-messages.ts';
import {
  type LongRunning,
  LongRunning_State,
  longRunning_StateToJSON,
  OperationServiceDefinition,
} from '../../gen/kindred/v1/operation.ts';
import type { ClusterClient, Node } from '../../toolkit/client/client.ts';
import { addNodeOption, askNode, askNodes, clusterNodes } from '../../toolkit/client/cluster-nodes.ts';
import { CallError } from '../../toolkit/client/node-connection.ts';
import type { ClusterNode } from '../../toolkit/client/node-route.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { bytesText } from '../../toolkit/output/bytes-text.ts';
import { enumText } from '../../toolkit/output/enum-text.ts';
import { percentText } from '../../toolkit/output/progress-line.ts';
import { timestampText } from '../../toolkit/output/response-text.ts';
import { clusterCommand } from '../../toolkit/output/suggested-command.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { lineColumns, type Terminal, unescaped } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface RepairFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
  readonly watch?: boolean;
  readonly cancel?: boolean;
  readonly node?: string;
  readonly bytesPerSecond?: number;
}

/** The interval between progress polls. */
const pollMs = 300;

export function addRepairCommand(program: Command, context: CommandContext): void {
  const command = addNodeOption(
    addConnectionOptions(
      program
        .command('repair')
        .description('run anti-entropy on every node now')
        .addHelpText(
          'after',
          '\nThe repair runs on the nodes and continues after the command exits. If a repair of the same kind is\n' +
            'already running, --watch follows it. If a different kind is running, the command fails. It also\n' +
            'exits with code 1 if it cannot reach a node or if a node leaves keys unrepaired, for example because\n' +
            'their replicas are down.',
        )
        .argument('[bucket]', 'bucket to repair (default: all)'),
    ),
  )
    .option('--dry-run', 'count the differences without repairing them, and wait for the result')
    .option(
      '-w, --watch',
      'show progress until the repair finishes; Ctrl-C cancels the repairs that this command started',
    )
    .addOption(new Option('--cancel', 'cancel the running repairs').conflicts(['dryRun', 'watch']))
    .addOption(
      new Option(
        '--bytes-per-second <count>',
        "maximum repair bandwidth (default: the nodes' setting)",
      ).argParser(parseRate),
    );
  command.action(clientAction(context, repair));
}

async function repair(run: CommandRun<RepairFlags>, bucket = ''): Promise<number> {
  const { client, flags } = run;
  const nodes = await clusterNodes(client, flags.node, 'act');
  if (flags.cancel === true) return await cancelAll(run, nodes);
  const started = await start(run, nodes, bucket);
  // Always wait for a dry run to finish, because its only purpose is to report the number of differences.
  if (flags.watch !== true && flags.dryRun !== true) return reportStarted(run, started);
  return await watchRepair(run, started, run.catchInterrupt());
}

/** A repair on one node. `attached` is true if it was already running before this command. */
export interface NodeRepair {
  readonly node: ClusterNode;
  readonly operation?: LongRunning | undefined;
  readonly attached: boolean;
  /** Why the repair could not be started or polled. */
  readonly error?: string | undefined;
}

async function start(
  { client, flags }: CommandRun<RepairFlags>,
  nodes: readonly ClusterNode[],
  bucket: string,
): Promise<readonly NodeRepair[]> {
  const request = {
    bucket,
    dryRun: flags.dryRun === true,
    bytesPerSecondMax: flags.bytesPerSecond ?? 0,
  };
  const responses = await askNodes(client, nodes, (node) =>
    node.call(OperationServiceDefinition, 'startRepair', request),
  );
  // Every node rejects an invalid request in the same way, so report only the first rejection.
  for (const one of responses)
    if (one.kind === 'failure' && ['BUCKET_UNKNOWN', 'INVALID_REQUEST'].includes(one.failure.reason))
      throw one.failure;
  return await Promise.all(
    responses.map(async (one): Promise<NodeRepair> => {
      const { node } = one;
      if (one.kind === 'answer') {
        return { node, operation: one.response.operation, attached: false };
      }
      const notStarted = { node, attached: false, error: one.failure.message };
      if (one.failure.code !== 'FAILED_PRECONDITION') return notStarted;
      const listed = await askNode(client, node, runningRepairs);
      const already = listed.kind === 'answer' ? listed.response[0] : undefined;
      // Attach only to a repair of the same kind: a dry run repairs nothing, and a repair of one bucket skips the other buckets.
      if (already === undefined || already.dryRun !== request.dryRun || already.bucket !== request.bucket) {
        return notStarted;
      }
      return { node, operation: already, attached: true };
    }),
  );
}

function reportStarted(run: CommandRun, repairs: readonly NodeRepair[]): number {
  const { flags, terminal } = run;
  if (flags.json === true) terminal.out(`${JSON.stringify({ repairs: repairs.map(repairJson) })}\n`);
  else {
    for (const { node, operation, attached, error } of repairs) {
      if (operation === undefined) terminal.err(`${node.id}: not started: ${error}\n`);
      else terminal.out(`${node.id}: ${operation.id} ${attached ? 'is already running' : 'started'}\n`);
    }
    const bucket = repairs.find(({ operation }) => operation !== undefined)?.operation?.bucket;
    if (bucket !== undefined) {
      const watch = clusterCommand(flags, 'repair', ...(bucket === '' ? [] : [bucket]), '--watch');
      const cancel = clusterCommand(flags, 'repair', '--cancel');
      terminal.err(`To follow the progress: ${watch}\nTo cancel: ${cancel}\n`);
    }
  }
  return repairs.every(({ operation }) => operation !== undefined) ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** Shows progress until all repairs have ended. An interrupt cancels the repairs that this command started. */
export async function watchRepair(
  run: CommandRun,
  started: readonly NodeRepair[],
  interrupted: AbortSignal,
): Promise<number> {
  const { client, flags, terminal } = run;
  const showsProgress = terminal.errIsTerminal && flags.json !== true;
  let repairs = started;
  let cancelled = false;
  let shown = 0;
  while (repairs.some(isRunning)) {
    if (interrupted.aborted && !cancelled) {
      cancelled = true;
      repairs = await Promise.all(repairs.map((one) => cancel(client, one)));
    }
    if (showsProgress) shown = progress(repairs, shown, terminal);
    await sleep(pollMs, undefined, cancelled ? {} : { signal: interrupted }).catch(() => {});
    repairs = await Promise.all(repairs.map((one) => poll(client, one)));
  }
  if (showsProgress) progress(repairs, shown, terminal, true);
  run.print({ repairs: repairs.map(repairJson) }, repairTable(repairs, lineColumns(terminal)));
  return repairs.every(endedWell) ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

function isRunning({ operation, error }: NodeRepair): boolean {
  return error === undefined && operation?.state === LongRunning_State.STATE_RUNNING;
}

function endedWell({ operation, error }: NodeRepair): boolean {
  if (error !== undefined || operation?.state !== LongRunning_State.STATE_DONE) return false;
  const { peers_skipped: skipped = 0, keys_left: left = 0 } = operation.counters;
  return skipped === 0 && left === 0;
}

async function poll(client: ClusterClient, repair: NodeRepair): Promise<NodeRepair> {
  if (!isRunning(repair)) return repair;
  const response = await askOperation(client, repair, 'getOperation');
  if (response.kind === 'answer') return { ...repair, operation: response.response.operation };
  return { ...repair, error: response.failure.message };
}

async function cancel(client: ClusterClient, repair: NodeRepair): Promise<NodeRepair> {
  if (!isRunning(repair)) return repair;
  if (repair.attached) return { ...repair, error: 'left running' };
  const response = await askOperation(client, repair, 'cancelOperation');
  return response.kind === 'answer'
    ? repair
    : { ...repair, error: `not canceled: ${response.failure.message}` };
}

/** A caller that may not inspect the cluster gets its own repairs. If it has none, it gets the denial, because others may be running. */
async function runningRepairs(node: Node): Promise<LongRunning[]> {
  const list = async (ownOnly?: true): Promise<LongRunning[]> => {
    const { operations } = await node.call(OperationServiceDefinition, 'listOperations', {
      runningOnly: true,
      ownOnly,
    });
    return operations.filter(({ kind }) => kind === 'repair');
  };
  try {
    return await list();
  } catch (error) {
    const own = error instanceof CallError && error.code === 'PERMISSION_DENIED' ? await list(true) : [];
    if (own.length === 0) throw error;
    return own;
  }
}

function askOperation(
  client: ClusterClient,
  { node, operation }: NodeRepair,
  method: 'getOperation' | 'cancelOperation',
) {
  return askNode(client, node, (one) =>
    one.call(OperationServiceDefinition, method, { id: operation?.id ?? '' }),
  );
}

async function cancelAll(
  { client, flags, terminal }: CommandRun,
  nodes: readonly ClusterNode[],
): Promise<number> {
  const responses = await askNodes(client, nodes, async (node) => {
    const running = await runningRepairs(node);
    const stopped = running.map(({ id }) => node.call(OperationServiceDefinition, 'cancelOperation', { id }));
    return (await Promise.all(stopped)).flatMap((response) => response.operation ?? []);
  });
  const repairs = responses.map(
    (one): NodeRepair => ({
      node: one.node,
      operation: one.kind === 'answer' ? one.response[0] : undefined,
      attached: true,
      error: one.kind === 'failure' ? one.failure.message : undefined,
    }),
  );
  if (flags.json === true) terminal.out(`${JSON.stringify({ repairs: repairs.map(repairJson) })}\n`);
  else {
    for (const { node, operation, error } of repairs) {
      if (error !== undefined) terminal.err(`${node.id}: ${error}\n`);
      else
        terminal.out(
          `${node.id}: ${operation === undefined ? 'no repair is running' : `canceling ${operation.id}`}\n`,
        );
    }
  }
  return repairs.every(({ error }) => error === undefined) ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** Redraws one line for each node, and returns the number of lines drawn. */
function progress(repairs: readonly NodeRepair[], shown: number, terminal: Terminal, clear = false): number {
  const back = shown === 0 ? '' : `\u001b[${shown}A\u001b[0J`;
  const lines = clear ? [] : repairs.map(progressLine);
  unescaped(terminal).err(back);
  terminal.err(lines.map((line) => `${line.slice(0, terminal.columns - 1)}\n`).join(''));
  return lines.length;
}

const barLength = 20;

function progressLine({ node, operation, error }: NodeRepair): string {
  if (operation === undefined || error !== undefined) return `${node.id}  ${error}`;
  const full = Math.round(operation.progress * barLength);
  const bar = '#'.repeat(full) + '.'.repeat(barLength - full);
  return `${node.id}  ${bar} ${percentText(operation.progress)}  ${stateText(operation)}: ${operation.detail}`;
}

function stateText({ state }: LongRunning): string {
  return enumText(longRunning_StateToJSON(state), 'STATE_');
}

/** Formats the final state, such as `done, without n3`. It lists any skipped peers, because their data may still be out of sync. */
function endText(operation: LongRunning): string {
  const state = stateText(operation);
  const skipped = operation.counters['peers_skipped'] ?? 0;
  if (state !== 'done' || skipped === 0) return state;
  const names = namedIn(operation.detail, 'skipped-peers');
  return `done, without ${names ?? `${skipped} ${skipped === 1 ? 'peer' : 'peers'}`}`;
}

function kindText({ dryRun, bucket }: LongRunning): string {
  return `${dryRun ? 'dry run' : 'repair'}${bucket === '' ? '' : ` of ${bucket}`}`;
}

function repairTable(repairs: readonly NodeRepair[], columns: number): string {
  const head = [
    'node',
    'kind',
    'state',
    'partitions',
    'differing',
    'repaired',
    'left',
    'exchanged',
    'peers skipped',
  ];
  const rows = repairs.map(({ node, operation, error }) => {
    if (operation === undefined) return [node.id, '-', 'not started', '-', '-', '-', '-', '-', '-'];
    const { counters } = operation;
    const count = (name: string): string => String(counters[name] ?? 0);
    return [
      node.id,
      kindText(operation),
      error === undefined ? endText(operation) : 'unknown',
      count('partitions_compared'),
      count('keys_differing'),
      count('keys_repaired'),
      count('keys_left'),
      bytesText(counters['bytes_exchanged'] ?? 0),
      count('peers_skipped'),
    ];
  });
  const notes = repairs.flatMap(({ node, operation, error }) => {
    const why = error ?? operation?.error?.message;
    if (why !== undefined) return [`${node.id}: ${why}\n`];
    return operation !== undefined && (operation.counters['peers_skipped'] ?? 0) > 0
      ? [`${node.id}: ${operation.detail}\n`]
      : [];
  });
  return plainTable(head, rows, columns) + notes.join('');
}

function repairJson({ node, operation, attached, error }: NodeRepair) {
  return {
    node: node.id,
    id: operation?.id ?? null,
    state: operation === undefined ? null : stateText(operation),
    attached,
    dryRun: operation?.dryRun ?? null,
    bucket: operation?.bucket ?? null,
    progress: operation?.progress ?? null,
    startedAt: operation?.startedAt === undefined ? null : timestampText(operation.startedAt),
    finishedAt: operation?.finishedAt === undefined ? null : timestampText(operation.finishedAt),
    counters: operation?.counters ?? {},
    detail: operation?.detail ?? '',
    error: error ?? operation?.error?.message ?? null,
  };
}

function parseRate(text: string): number {
  const rate = Number(text);
  if (!Number.isSafeInteger(rate) || rate < 1) {
    throw new InvalidArgumentError('It must be a whole number of bytes, at least 1.');
  }
  return rate;
}
