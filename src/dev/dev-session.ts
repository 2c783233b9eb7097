/** A `kindred dev` session starts the nodes, merges their logs, and runs the interactive prompt. */

import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { membersOf } from '../core/cluster-map/cluster-map.ts';
import { systemEnv } from '../env/system-env.ts';
import type { LogOutput } from '../observe/log-output.ts';
import { serverArguments } from '../server/server-settings.ts';
import { beforeExit } from '../server/serving-exit.ts';
import { openServingOutput } from '../server/serving-output.ts';
import { onStopSignal } from '../server/stop-signals.ts';
import { surviveBrokenConnections } from '../server/uncaught-errors.ts';
import {
  busyPorts,
  foundersOf,
  isDevNode,
  type NodePorts,
  numberOf,
  planPorts,
  portsOf,
} from '../supervisor/port-plan.ts';
import { type SupervisedNode, Supervisor } from '../supervisor/supervisor.ts';
import { SERVER_EXIT } from '../toolkit/exit-code.ts';
import { mainPath } from '../toolkit/main-path.ts';
import { type Colors, colorsOf } from '../toolkit/output/colors.ts';
import { type Terminal, UsageError } from '../toolkit/output/terminal.ts';
import { STOP_MS } from './dev-actions.ts';
import { DevCertificates } from './dev-certificates.ts';
import { readCommands } from './dev-prompt.ts';
import { DevRegions } from './dev-regions.ts';
import { type LineFormatter, lineFormatter } from './merged-log.ts';
import { NetworkCuts } from './network-cuts.ts';
import { HOST, serverFlagsOf } from './node-flags.ts';
import { type ConsoleServer, startConsoleServer } from './playground/console-server.ts';
import { Playground } from './playground/playground.ts';
import { Timeline } from './playground/timeline.ts';
import { PromptClient, type RunCommandLine } from './prompt-client.ts';
import { readyText } from './ready-text.ts';
import type { SessionContext } from './session-context.ts';
import { planStart, readStoredNode, type StartPlan, type StoredNode } from './stored-members.ts';

/** Runs the cluster in `folder` until it is stopped, and returns the exit code. */
export async function runSession(parts: Omit<SessionParts, 'plan' | 'certificates'>): Promise<number> {
  const { flags, folder, config } = parts;
  const founders = planPorts(foundersOf(flags), flags.portBase).map(({ id }) => id);
  const directories = new Map<string, StoredNode | undefined>();
  for (const id of folder.nodeIds) directories.set(id, await readStoredNode(folder.path, id, config));
  // Only the cluster map knows the region of a node that was first started by hand.
  for (const stored of directories.values()) {
    for (const { id, region } of stored?.map === undefined ? [] : membersOf(stored.map))
      if (region !== undefined && isDevNode(id)) folder.setRegion(id, region);
  }
  const certificates = folder.isSecure ? await DevCertificates.make(folder.path) : undefined;
  return await new DevSession({ ...parts, certificates, plan: planStart(founders, directories) }).run();
}

/**
 * Returns the exit code of `dev` after a node exits unexpectedly. The result is nonzero even if the node exited with 0, as it does
 * when another process stops it.
 */
function unexpectedExitCode(exitCode: number | undefined): number {
  return exitCode === undefined || exitCode === SERVER_EXIT.ok ? SERVER_EXIT.failed : exitCode;
}

function openOutput(stream: NodeJS.WriteStream & { readonly fd: number }): LogOutput {
  const output = openServingOutput(stream, {
    timers: systemEnv().timers,
    onRecovered: (linesLost) =>
      output.write(`${linesLost} log lines were dropped because they could not be written\n`),
  });
  return output;
}

interface SessionParts extends Pick<SessionContext, 'flags' | 'config' | 'folder' | 'certificates'> {
  readonly terminal: Terminal;
  readonly runCommandLine: RunCommandLine;
  readonly plan: StartPlan;
}

class DevSession {
  private readonly parts: SessionParts;
  private readonly log: LogOutput;
  /** The session's own messages. With --json they go to standard error, so that the log has only the nodes' lines. */
  private readonly notes: LogOutput;
  private readonly colors: Colors;
  private readonly cluster: Supervisor;
  private readonly formatters = new Map<string, LineFormatter>();
  private readonly regions: DevRegions;
  private readonly cuts: NetworkCuts;
  private readonly context: SessionContext;
  private readonly playground: Playground;
  private readonly ended: PromiseWithResolvers<number> = Promise.withResolvers();
  private readonly givenUp = new AbortController();
  private readonly ready: PromiseWithResolvers<void> = Promise.withResolvers();
  private console: ConsoleServer | undefined;
  private stopping = false;
  private announced = false;

  constructor(parts: SessionParts) {
    const { flags, terminal, runCommandLine, folder, certificates, plan, config } = parts;
    this.parts = parts;
    this.log = openOutput(process.stdout);
    this.notes = flags.json === true ? openOutput(process.stderr) : this.log;
    this.colors = colorsOf(terminal);
    this.cluster = new Supervisor(
      {
        events: {
          onLine: (id, line) => this.line(id, line),
          onDeath: (id, how, exitCode) => this.died(id, how, exitCode),
        },
      },
      { nodes: [...plan.start, ...plan.lost].map((id) => this.nodeOf(id, [])), mainPath, host: HOST },
    );
    this.regions = new DevRegions(folder, flags.portBase);
    this.cuts = new NetworkCuts(this.cluster, this.regions, flags.portBase);
    const client = new PromptClient({
      terminal,
      runCommandLine,
      certificates,
      endpoints: (via) =>
        this.cuts.servingSides
          .flat()
          .filter((id) => via === undefined || this.regions.covers(via, id))
          .map((id) => `${HOST}:${portsOf(id, flags.portBase).client}`),
      write: (text) => this.notes.write(text),
      drained: () => this.notes.drained(),
    });
    this.context = {
      flags,
      config,
      folder,
      certificates,
      cluster: this.cluster,
      regions: this.regions,
      cuts: this.cuts,
      client,
      timeline: new Timeline(Date.now),
      ready: this.ready.promise,
      startNode: (id) => this.startNode(id),
      isStartable: (id) => isDevNode(id) && (plan.external.includes(id) || existsSync(join(folder.path, id))),
      say: (text) => this.say(text),
      giveUp: this.givenUp.signal,
    };
    this.playground = new Playground(this.context);
  }

  async run(): Promise<number> {
    const stopListening = onStopSignal(() => {
      if (this.stopping) process.exit(SERVER_EXIT.killed);
      this.stop(SERVER_EXIT.ok);
    });
    surviveBrokenConnections({
      onBrokenConnection: ({ message }) => this.say(`connection error: ${message}`),
      onBug: (error) => this.say(`stopping the cluster after an internal error: ${inspect(error)}`),
    });
    // Make sure that no node keeps running, no matter how this process exits.
    beforeExit(() => {
      this.cluster.killAllNow();
      if (this.parts.flags.ephemeral === true) this.removeFolder();
    });
    const commands = this.takesCommands ? this.openPrompt() : undefined;
    try {
      await this.startMembers();
      return await this.ended.promise;
    } finally {
      commands?.close();
      this.console?.close();
      this.playground.close();
      await this.regions.close();
      stopListening();
    }
  }

  /**
   * Deletes a temporary data directory. It is synchronous because it runs in the exit handler. It retries because nodes that were
   * just killed may still be writing.
   */
  private removeFolder(): void {
    rmSync(this.parts.folder.path, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 });
  }

  private async startMembers(): Promise<void> {
    const { start, lost, external } = this.parts.plan;
    const notes = [
      ...lost.map(
        (id) => `${id} was declared lost and stays stopped. If it is still a member, type: replace ${id}`,
      ),
      ...external.map(
        (id) => `${id} is a member, but has no data in this folder. Start it with "kindred server" as before`,
      ),
    ];
    for (const id of [...start, ...external.filter(isDevNode)]) await this.regions.openProxiesTo(id);
    const started: string[] = [];
    for (const id of start) {
      const [busy] = await busyPorts([portsOf(id, this.parts.flags.portBase)], HOST);
      if (busy === undefined) {
        await this.startNode(id);
        started.push(id);
      } else {
        // The port is probably busy because the user started this node manually and it is still running.
        this.cluster.remove(id);
        notes.push(
          `${id} was not started, because port ${busy.port} is in use. When the port is free, type: start ${id}`,
        );
      }
    }
    if (this.parts.config.http.console)
      this.console = await startConsoleServer({ ...this.context, playground: this.playground });
    await Promise.all(started.map((id) => this.cluster.waitUntilReady(id, this.givenUp.signal)));
    if (this.stopping) return;
    for (const note of notes) this.say(note);
    if (this.readyPorts.length > 0) this.announce();
    else this.stop(SERVER_EXIT.failed);
  }

  private async startNode(id: string): Promise<void> {
    const { flags, folder, certificates, config } = this.parts;
    if (this.cluster.state(id) !== 'stopped') throw new UsageError(`${id} is already running`);
    await certificates?.issue(id);
    await this.cuts.introduce(id);
    // A founding node warns if its stored cluster map differs from its flags, unless it is started with --join seeds. The warning
    // is useful only if the user set the members, buckets or cluster settings. Otherwise, pass seeds to suppress it.
    const hasOwnLayout = flags.set.some((setting) => /^(buckets|cluster|members)\b/.test(setting));
    const joins =
      numberOf(id) > foundersOf(flags) ||
      (!hasOwnLayout && (await readStoredNode(folder.path, id, config))?.map !== undefined);
    if (this.stopping) return;
    const others = this.cluster.ids.filter((other) => other !== id);
    this.cluster.add(this.nodeOf(id, !joins ? [] : others.length > 0 ? others : [id]));
    this.cluster.start(id);
    this.cuts.tell(id);
  }

  private nodeOf(id: string, seeds: readonly string[]): SupervisedNode {
    const { flags, folder, certificates } = this.parts;
    const ports = portsOf(id, flags.portBase);
    const node = { ...ports, region: folder.regionOf(id) };
    const options = serverArguments(serverFlagsOf(flags, node, folder.path, seeds, certificates));
    return { ...ports, arguments: ['server', '--exit-with-parent', '--dev-links', ...options] };
  }

  private get readyPorts(): readonly NodePorts[] {
    const { cluster, flags } = this.context;
    return cluster.ids.filter((id) => cluster.state(id) === 'ready').map((id) => portsOf(id, flags.portBase));
  }

  private line(id: string, line: string): void {
    const text = this.parts.flags.json === true ? line : this.formatterOf(id)(line);
    this.log.write(`${text}\n`);
    this.playground.monitor.line(id, line);
  }

  private formatterOf(id: string): LineFormatter {
    let formatter = this.formatters.get(id);
    if (formatter === undefined) {
      const width = Math.max(...this.cluster.ids.map((one) => one.length));
      formatter = lineFormatter(id, { index: numberOf(id) - 1, width, colors: this.colors });
      this.formatters.set(id, formatter);
    }
    return formatter;
  }

  private say(text: string): void {
    this.notes.write(`${text}\n`);
  }

  private died(id: string, how: string, exitCode: number | undefined): void {
    const { colors } = this;
    this.say(colors.red(`${id} has ended: ${how}; ${this.afterDeath(id, exitCode)}`));
    // A node that has been removed exits with code 0.
    if (exitCode !== SERVER_EXIT.ok)
      this.context.timeline.add('exit', `${id} exited unexpectedly: ${how}`, { node: id });
    if (this.cluster.ids.every((other) => this.cluster.state(other) === 'stopped')) {
      this.say(colors.red(`all nodes have ended`));
      if (!this.takesCommands || !this.announced) this.stop(unexpectedExitCode(exitCode));
    } else if (!this.announced && exitCode !== SERVER_EXIT.ok) {
      // A node failed during startup, so stop the cluster and let the user fix the problem. Exit code 0 is excluded, because it
      // means that the node has finished leaving the cluster after an earlier run was interrupted.
      this.stop(unexpectedExitCode(exitCode));
    }
  }

  private afterDeath(id: string, exitCode: number | undefined): string {
    // This method is called only for unexpected exits, so the user didn't stop the node from the prompt.
    if (exitCode === SERVER_EXIT.ok) return 'it was removed from the cluster, or stopped by a signal';
    if (!this.takesCommands) return 'it is not restarted automatically';
    const again = `to restart it, type: start ${id}`;
    return exitCode === SERVER_EXIT.storage
      ? `follow the advice in its last log line; then, ${again}`
      : again;
  }

  private stop(code: number): void {
    if (this.stopping) return;
    this.stopping = true;
    this.givenUp.abort();
    this.playground.close();
    this.ready.resolve();
    this.say(this.colors.dim('stopping all nodes... (press Ctrl-C again to kill them)'));
    this.cluster.stopAll(STOP_MS).then(() => this.ended.resolve(code), this.ended.reject);
  }

  private get takesCommands(): boolean {
    return this.parts.flags.commands === true || this.parts.terminal.stdin.isTTY === true;
  }

  private announce(): void {
    this.announced = true;
    this.ready.resolve();
    const cluster = {
      ...this.context,
      ports: this.readyPorts,
      consoleUrl: this.console?.url,
      takesCommands: this.takesCommands,
    };
    this.say(readyText(cluster, this.colors));
  }

  private openPrompt(): { close(): void } {
    return readCommands({
      ...this.context,
      stdin: this.parts.terminal.stdin,
      actions: this.playground.actions,
      quit: () => this.stop(SERVER_EXIT.ok),
    });
  }
}
