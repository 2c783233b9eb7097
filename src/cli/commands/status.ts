import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { sharedHostWarnings } from '../../config/shared-hosts.ts';
import { escapeControls } from '../../core/control-characters.ts';
import { byMachine, machineOf, shortNames } from '../../core/layout/machines.ts';
import { namedIn } from '../../core/released-messages.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions, type ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { bytesText } from '../../toolkit/output/bytes-text.ts';
import {
  clusterStatus,
  type NodeReport,
  type PeerReport,
  type StatusReport,
} from '../../toolkit/output/cluster-status.ts';
import { type Colors, colorsOf } from '../../toolkit/output/colors.ts';
import { formatDurationMs, parseDurationMs } from '../../toolkit/output/duration-text.ts';
import { failureJson, failureText } from '../../toolkit/output/failure-text.ts';
import { machineReports } from '../../toolkit/output/machine-rows.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import {
  lineColumns,
  redrawLine,
  type Terminal,
  UsageError,
  unescaped,
} from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { regionTable } from '../region/region-table.ts';

interface StatusFlags extends ConnectionFlags {
  /** `true` if the option was given without an interval. */
  readonly watch?: string | true;
}

const watchMsDefault = 2_000;
/** The largest cluster for which the matrix of peer states is shown. With more nodes, it would be too wide. */
const matrixNodesMax = 12;

export function addStatusCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('status')
      .description('show the health of all nodes')
      .addHelpText(
        'after',
        "\nThe output includes each node's alarms and its view of its peers. The command exits with code 1 if\n" +
          "any node is unhealthy, or if the endpoints belong to different clusters.\nWarnings don't affect the exit code.",
      ),
  )
    .option('-w, --watch [interval]', 'refresh at this interval until Ctrl-C (default: 2s)')
    .action(clientAction(context, status));
}

async function status({ client, flags, terminal }: CommandRun<StatusFlags>): Promise<number> {
  if (flags.watch === undefined) return show(await askStatus(client, flags, terminal), flags, terminal);
  const intervalMs = flags.watch === true ? watchMsDefault : parseInterval(flags.watch);
  return await watchStatus(client, flags, terminal, { intervalMs });
}

/**
 * Refreshes the status periodically, even if no endpoint responds. On a terminal, redraws it in place. Runs forever unless a test
 * sets `rounds`, in which case it returns the last exit code.
 */
export async function watchStatus(
  client: ClusterClient,
  flags: ConnectionFlags,
  terminal: Terminal,
  options: { readonly intervalMs: number; readonly rounds?: number },
): Promise<number> {
  let exit: number = CLIENT_EXIT.ok;
  for (let round = 1; ; round++) {
    try {
      const report = await askStatus(client, flags, terminal);
      if (terminal.outIsTerminal && flags.json !== true) unescaped(terminal).out(clearScreen);
      exit = show(report, flags, terminal);
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      if (flags.json === true) terminal.out(`${JSON.stringify(failureJson(error))}\n`);
      else terminal.err(failureText(error, { flags }));
      exit = CLIENT_EXIT.failed;
    }
    if (round === options.rounds) return exit;
    await sleep(options.intervalMs);
  }
}

function parseInterval(text: string): number {
  if (/^[0.]+(ms|s|m|h|d)?$/.test(text)) {
    throw new UsageError(
      `--watch is "${text}", but must be greater than zero, such as 500ms or 2s (default: 2s)`,
    );
  }
  const intervalMs = parseDurationMs(text, '--watch');
  // Node's timers overflow after 24.8 days.
  if (intervalMs > 24 * 86_400_000) throw new UsageError(`--watch is "${text}", but must be at most 24d`);
  return intervalMs;
}

/** Fetches the status. On a terminal, shows which nodes haven't responded yet. */
async function askStatus(
  client: ClusterClient,
  flags: ConnectionFlags,
  terminal: Terminal,
): Promise<StatusReport> {
  if (!terminal.errIsTerminal || flags.json === true) return await clusterStatus(client);
  return await clusterStatus(client, (waitingFor) => {
    const text = waitingFor.length === 0 ? '' : `waiting for ${waitingFor.join(', ')} ...`;
    redrawLine(terminal, text);
  });
}

const clearScreen = '\u001b[2J\u001b[H';

function show(report: StatusReport, flags: ConnectionFlags, terminal: Terminal): number {
  if (flags.json === true) terminal.out(`${JSON.stringify(report)}\n`);
  else unescaped(terminal).out(statusText(escapedReport(report), colorsOf(terminal), lineColumns(terminal)));
  return report.healthy ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** Escapes control characters in the report's strings. This can't be done after formatting, which adds color codes. */
function escapedReport(report: StatusReport): StatusReport {
  return JSON.parse(JSON.stringify(report), (_, value) =>
    typeof value === 'string' ? escapeControls(value) : value,
  );
}

/** The uptime is unknown if this machine's clock is behind the node's start time. */
function uptimeText({ upSince }: Pick<NodeReport, 'upSince'>): string {
  const uptimeMs = upSince === null ? -1 : Date.now() - Date.parse(upSince);
  return uptimeMs < 0 ? '-' : formatDurationMs(uptimeMs);
}

function statusText(report: StatusReport, colors: Colors, columns: number): string {
  const regions = [...new Set(report.nodes.flatMap(({ region }) => region ?? []))].sort();
  const members = report.nodes.toSorted(
    (a, b) => regions.indexOf(a.region ?? '') - regions.indexOf(b.region ?? ''),
  );
  const nodes = machineReports(members);
  const hasShards = nodes.length < members.length;
  const unit = hasShards ? 'machine' : 'node';
  const up = nodes.filter((node) => node.state === 'up').length;
  const hasCertificates = nodes.some(({ gauges }) => 'certificate_days_left' in gauges);
  const hasLeaders = nodes.some(({ gauges }) => (gauges['partitions_led'] ?? 0) > 0);
  const rows = nodes.map((node) => [
    node.id,
    ...(hasShards ? [`${node.shardsUp}/${node.shards}`] : []),
    ...(regions.length > 0 ? [node.region ?? '-'] : []),
    node.address,
    node.zone,
    colored(node.state, node.state, colors),
    `${(node.ownedFraction * 100).toFixed(1)}%`,
    node.version || '-',
    uptimeText(node),
    node.clockSkewMs === null || node.state === 'failed' ? '-' : formatDurationMs(node.clockSkewMs),
    hintsText(node),
    nodes.length < 2 ? '-' : comparedText(node),
    ...(hasLeaders ? [String(node.gauges['partitions_led'] ?? '-')] : []),
    ...(hasCertificates ? [certificateText(node)] : []),
  ]);
  const notes = [
    ...(report.disagreement === undefined ? [] : [report.disagreement]),
    ...peerProblems(members),
    ...byMachine(members).flatMap((shards) => machineProblems(shards)),
  ];
  return [
    `cluster ${report.clusterId}, map version ${report.layoutVersion}: ${up} of ${nodes.length} ${unit}s up, as seen by ${report.seenFrom}\n`,
    regionTable(regions, members, columns),
    plainTable(
      [
        unit,
        ...(hasShards ? ['shards'] : []),
        ...(regions.length > 0 ? ['region'] : []),
        ...columnNames,
        ...(hasLeaders ? ['leads'] : []),
        ...(hasCertificates ? ['certificate'] : []),
      ],
      rows,
      columns,
    ),
    hasShards ? '' : peerMatrix(nodes, colors, columns),
    ...notes.map((note) => `${colors.red('!')} ${note}\n`),
    ...report.warnings.map(({ problem, remedy }) => `${colors.yellow('!')} warning: ${problem} ${remedy}\n`),
    sharedHostNotes(nodes, colors),
  ].join('');
}

const columnNames = ['address', 'zone', 'state', 'owns', 'version', 'uptime', 'skew', 'hints', 'synced'];

function certificateText({ gauges }: NodeReport): string {
  const days = gauges['certificate_days_left'];
  return days === undefined ? '-' : `${days}d`;
}

/** This isn't an alarm, because an alarm would block the rolling upgrade of a cluster that has always run this way. */
function sharedHostNotes(nodes: readonly NodeReport[], colors: Colors): string {
  const members = nodes.map((node) => ({ ...node, host: node.address.replace(/^\[|\]?:\d+$/g, '') }));
  const replication = Math.round(nodes.reduce((sum, { ownedFraction }) => sum + ownedFraction, 0));
  return sharedHostWarnings(members, replication)
    .map((warning) => `${colors.yellow('!')} ${warning}\n`)
    .join('');
}

function hintsText({ gauges }: NodeReport): string {
  const pending = gauges['hints_pending'];
  if (pending === undefined) return '-';
  return pending === 0 ? '0' : `${pending} (${bytesText(gauges['hint_bytes'] ?? 0)})`;
}

/** Formats the time since the node last ran anti-entropy with its least recently synced peer. */
function comparedText({ gauges }: NodeReport): string {
  const intervalMs = gauges['comparison_interval_ms'];
  const oldestMs = gauges['comparison_oldest_ms'];
  if (intervalMs === 0) return 'off';
  if (oldestMs !== undefined) return `${formatDurationMs(oldestMs)} ago`;
  return intervalMs === undefined ? '-' : 'not yet';
}

/**
 * Returns a line for each node that some peers consider suspect or failed. The line lists those peers, and the reason that the
 * first of them gave.
 */
function peerProblems(nodes: readonly NodeReport[]): readonly string[] {
  // A machine that is down as a whole gets one line, which describes its first shard.
  const subjects = byMachine(nodes).flatMap((shards) =>
    shards.every(({ state }) => state === 'failed')
      ? { id: shards[0].id, name: machineOf(shards[0]) }
      : shards.map(({ id }) => ({ id, name: id })),
  );
  return subjects.flatMap(({ id, name }) => {
    const states = new Map<string, { readonly reason: string; readonly seenBy: string[] }>();
    for (const observer of nodes) {
      for (const { id: peer, state, reason } of observer.sees) {
        if (peer !== id || state === 'up') continue;
        const seen = states.get(state);
        if (seen === undefined) states.set(state, { reason, seenBy: [observer.id] });
        else seen.seenBy.push(observer.id);
      }
    }
    const problems = [...states].map(
      ([state, { reason, seenBy }]) =>
        `${state}${reason === '' ? '' : `: ${reason}`} (seen by ${shortNames(nodes, seenBy).join(', ')})`,
    );
    return problems.length === 0 ? [] : [`${name} is ${problems.join('; and ')}`];
  });
}

/** Returns the failed requests and the alarms of a machine. A problem that all its shards have is listed once. */
function machineProblems(shards: readonly [NodeReport, ...NodeReport[]]): readonly string[] {
  const machine = machineOf(shards[0]);
  if (shards.every(({ error }) => error !== null)) return [`${machine}: request failed: ${shards[0].error}`];
  const common = otherAlarms(shards[0]).filter((alarm) =>
    shards.every(({ alarms }) => alarms.includes(alarm)),
  );
  return [
    ...common.map((alarm) => `${machine}: ${alarm}`),
    ...shards.flatMap((shard) => [
      ...(shard.error === null ? [] : [`${shard.id}: request failed: ${shard.error}`]),
      ...otherAlarms(shard).flatMap((alarm) => (common.includes(alarm) ? [] : `${shard.id}: ${alarm}`)),
    ]),
  ];
}

/** Returns the node's alarms, except those that `peerProblems` already shows. */
function otherAlarms({ alarms, sees }: NodeReport): readonly string[] {
  const reported = sees.filter(({ state }) => state !== 'up').map(({ id }) => id);
  return alarms.filter((alarm) => !reported.includes(namedIn(alarm, 'down-peer') ?? ''));
}

function peerMatrix(nodes: readonly NodeReport[], colors: Colors, columns: number): string {
  const responding = nodes.filter(({ error }) => error === null);
  if (nodes.length < 2 || responding.length === 0) return '';
  if (nodes.length > matrixNodesMax) return '';
  const rows = responding.map(({ id, sees }) => [
    `${id} sees`,
    ...nodes.map((node) => {
      const peer = sees.find((one) => one.id === node.id);
      return peer === undefined ? '' : colored(peerText(peer), peer.state, colors);
    }),
  ]);
  return `\n${plainTable(['', ...nodes.map(({ id }) => id)], rows, columns)}`;
}

/** Formats the state, phi, time since the last heartbeat, and the peer's clock skew: `up 0.2, 130ms ago, skew 3ms`. */
function peerText({ state, phi, lastHeartbeatAgoMs, clockSkewMs }: PeerReport): string {
  const parts = [`${state} ${phi < 0.05 ? '0' : phi.toFixed(1)}`];
  if (lastHeartbeatAgoMs !== null) parts.push(`${formatDurationMs(lastHeartbeatAgoMs)} ago`);
  if (clockSkewMs !== null && state !== 'failed') parts.push(`skew ${formatDurationMs(clockSkewMs)}`);
  return parts.join(', ');
}

function colored(text: string, state: string, colors: Colors): string {
  if (state === 'up') return colors.green(text);
  return state === 'failed' ? colors.red(text) : colors.yellow(text);
}
