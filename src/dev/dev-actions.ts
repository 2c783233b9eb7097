/**
 * The actions that a user can perform on a development cluster. The prompt and the Playground both call this
 * implementation.
 */

import { escapeControls } from '../core/control-characters.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { MemberChanges } from './member-changes.ts';
import type { Conflicts } from './playground/conflicts.ts';
import type { LoadGenerator } from './playground/load-generator.ts';
import type { Action, ActionResult, NodeAction } from './playground/playground-state.ts';
import type { SessionContext } from './session-context.ts';

/** How long to wait for a node to stop before killing it. */
export const STOP_MS = 10_000;
const SLOW_SYNC_MS = 500;

interface DevActionParts extends SessionContext {
  readonly memberChanges: MemberChanges;
  readonly load: LoadGenerator;
  readonly conflicts: Conflicts;
}

export class DevActions {
  readonly #parts: DevActionParts;
  #changes = 0;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(parts: DevActionParts) {
    this.#parts = parts;
  }

  /** Whether an `add`, `remove` or `replace` is in progress. */
  get isChanging(): boolean {
    return this.#changes > 0;
  }

  /**
   * Performs actions one at a time. A start or a membership change continues in the background, so that the
   * user can kill nodes while it is in progress. Throws UsageError or CallFailure.
   */
  perform(action: Action): Promise<ActionResult> {
    const result = this.#previous.then(() => this.#perform(action));
    this.#previous = Promise.allSettled([result]);
    return result;
  }

  async #perform(action: Action): Promise<ActionResult> {
    const { cuts, regions, load, conflicts, memberChanges, timeline, say, giveUp } = this.#parts;
    if (giveUp.aborted) throw new UsageError('the cluster is stopping');
    switch (action.kind) {
      case 'add': {
        const { region } = action;
        if (region !== undefined && !regions.names.includes(region))
          throw new UsageError(
            `there is no region ${escapeControls(region)}: the regions are ${regions.names.join(', ') || 'unnamed'}`,
          );
        timeline.action('add', `You asked to add a node${region === undefined ? '' : ` to ${region}`}`);
        this.#change(memberChanges.add(region));
        return {};
      }
      case 'delay':
        regions.setDelay(action.ms);
        timeline.action('delay', `You set the round trip between regions to ${action.ms} ms`);
        say(`a round trip between regions takes ${action.ms}ms`);
        return {};
      case 'cut':
        await this.#cut([...new Set(action.nodes)]);
        return {};
      case 'heal':
        if (cuts.sides().length > 1) timeline.action('heal', 'You healed the network');
        await cuts.heal();
        say('the network is whole: all nodes can reach each other');
        return {};
      case 'load': {
        const { rate } = action;
        load.setRate(rate);
        timeline.action(
          'load',
          rate === 0 ? 'You stopped the load' : `You set the load to ${rate} requests per second`,
        );
        say(
          rate === 0
            ? `the load is off: ${load.summary}`
            : `sending ${rate} requests per second; to stop, type: load off`,
        );
        return {};
      }
      case 'conflict': {
        const { key, through } = await conflicts.create();
        timeline.action('conflict', `You wrote two versions at once, through ${through.join(' and ')}`, {
          key,
        });
        say(`wrote two concurrent versions through ${through.join(' and ')}; to see them, type: get ${key}`);
        return { key };
      }
      default:
        await this.#onNode(action);
        return {};
    }
  }

  async #onNode({ kind, node }: NodeAction): Promise<void> {
    const { cluster, memberChanges, timeline, say, giveUp } = this.#parts;
    if (kind !== 'start' || !this.#parts.isStartable(node))
      this.#requireNode(node, kind === 'remove' ? '. To delete a key, type: delete KEY' : '');
    const record = (verb: string): void => timeline.action(kind, `You ${verb} ${node}`, { node });
    const state = cluster.state(node);
    switch (kind) {
      case 'remove':
      case 'replace':
        record(`asked to ${kind}`);
        return this.#change(memberChanges[kind](node));
      case 'start':
        if (state === 'paused')
          throw new UsageError(`${node} is paused. To continue it, type: resume ${node}`);
        await this.#parts.startNode(node);
        record('started');
        return this.#inBackground(
          cluster.waitUntilReady(node, giveUp).then((isReady) => isReady && say(`${node} is ready`)),
        );
      case 'pause':
        if (process.platform === 'win32')
          throw new UsageError(
            `Windows can't pause a process. To isolate ${node} instead, type: cut ${node}`,
          );
        if (state === 'stopped' || state === 'paused') throw new UsageError(`${node} is already ${state}`);
        await cluster.pause(node);
        record('paused');
        return say(`${node} is paused; to continue it, type: resume ${node}`);
      case 'slow':
        if (state !== 'ready')
          throw new UsageError(`${node} is ${state}, and only a running node can be slowed`);
        cluster.delaySyncs(node, SLOW_SYNC_MS);
        record('slowed the disk of');
        return say(`each fsync of ${node} takes ${SLOW_SYNC_MS}ms longer; to end that, type: resume ${node}`);
      case 'resume':
        if (state !== 'paused' && !cluster.hasSlowDisk(node))
          throw new UsageError(`${node} is not paused or slow`);
        cluster.delaySyncs(node, 0);
        cluster.resume(node);
        record('resumed');
        return say(`${node} has resumed`);
      case 'kill':
      case 'stop': {
        if (state !== 'stopped') record(kind === 'kill' ? 'killed' : 'stopped');
        const how = kind === 'kill' ? await cluster.kill(node) : await cluster.stop(node, STOP_MS);
        if (!giveUp.aborted) say(`${node} has ended: ${how}; to restart it, type: start ${node}`);
      }
    }
  }

  async #cut(names: readonly string[]): Promise<void> {
    const { cluster, cuts, regions, timeline, say } = this.#parts;
    for (const name of names) regions.requireName(name, cluster.ids);
    const named = names.filter((name) => regions.names.includes(name));
    if (named.length > 0 && (named.length < names.length || named.length > 2))
      throw new UsageError('cut takes a list of nodes, one region to isolate, or two regions to separate');
    const cut = named.length === 2 ? { one: named.slice(0, 1), other: named.slice(1) } : { one: names };
    const rest = cuts.otherSide(cut);
    const isEmpty = (name: string): boolean => !cluster.ids.some((id) => regions.covers(name, id));
    if (rest.length === 0 || names.some(isEmpty))
      throw new UsageError('a cut needs at least one node on each side');
    timeline.action('cut', `You cut ${cut.one.join(', ')} off from ${rest.join(', ')}`);
    await cuts.cut(cut);
    say(`${cut.one.join(', ')} cannot reach ${rest.join(', ')}; to restore the network, type: heal`);
  }

  #requireNode(id: string, advice: string): void {
    const { ids } = this.#parts.cluster;
    if (!ids.includes(id))
      throw new UsageError(
        `there is no node ${escapeControls(id)}: the nodes are ${ids.join(', ')}${advice}`,
      );
  }

  #change(change: Promise<void>): void {
    this.#changes++;
    this.#inBackground(change.finally(() => this.#changes--));
  }

  #inBackground(operation: Promise<unknown>): void {
    const { timeline, say, client, giveUp } = this.#parts;
    operation.catch((error: Error) => {
      if (giveUp.aborted) return;
      timeline.add('error', error.message);
      say(escapeControls(client.errorText(error)));
    });
  }
}
