/** Runs membership changes on the test bed, as an operator does with `kindred cluster`, and undoes them for the next case. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { type ChannelCredentials, createClient } from 'nice-grpc';
import {
  type ClusterMember,
  type ClusterServiceClient,
  ClusterServiceDefinition,
  MemberState,
} from '../../src/gen/kindred/v1/cluster.ts';
import { program } from '../../test/support/clusters/program.ts';
import { RealNode, until } from '../../test/support/clusters/real-cluster.ts';
import { freePorts } from '../../tools/free-ports.ts';

/** The nodes that a case can add. They aren't members when it starts. */
export const joiningNames = ['n4', 'n5', 'n6'] as const;

export interface Change {
  /** Weights from 0.1 to 10, by member ID. Every member has weight 1 when a case starts. */
  readonly weights?: Readonly<Record<string, number>> | undefined;
  readonly add?: readonly string[] | undefined;
  /** Removing an original member can't be undone, so only the last case of a run may do it. */
  readonly remove?: readonly string[] | undefined;
}

const withinMs = 120_000;

export class MemberChanges {
  readonly #original: readonly RealNode[];
  readonly #directory: string;
  readonly #flagsOf: (id: string) => readonly string[];
  readonly #nodeFlags: readonly string[];
  readonly #credentials: ChannelCredentials | undefined;
  readonly #joined = new Map<string, RealNode>();
  /** The member that receives all requests. */
  #asked: RealNode;
  #mayDiffer = false;
  #underWay: Promise<unknown> = Promise.resolve();
  #starts = 0;

  /** `flagsOf` returns the `kindred server` flags for a joining node. */
  constructor(
    original: readonly RealNode[],
    directory: string,
    flagsOf: (id: string) => readonly string[],
    nodeFlags: readonly string[],
    credentials: ChannelCredentials | undefined,
  ) {
    this.#original = original;
    this.#asked = original[0] as RealNode;
    this.#directory = directory;
    this.#flagsOf = flagsOf;
    this.#nodeFlags = nodeFlags;
    this.#credentials = credentials;
  }

  /** Returns the client address of a node that has joined. */
  addressOf(id: string): string {
    const node = this.#joined.get(id);
    if (node === undefined) throw new Error(`${id} has not joined`);
    return `127.0.0.1:${node.ports.client}`;
  }

  /** Resolves once the change has finished and any removed node has exited. */
  apply(change: Change): Promise<void> {
    this.#mayDiffer = true;
    const applied = this.#apply(change);
    this.#underWay = applied.catch(() => undefined);
    return applied;
  }

  async #apply(change: Change): Promise<void> {
    const { weights = {}, add = [], remove = [] } = change;
    if (remove.includes(this.#asked.id)) this.#asked = this.#joined.get('n4') as RealNode;
    for (const id of add) await this.#start(id);
    const { plan } = await this.#cluster.planChange({ weights, add: [...add], remove: [...remove] });
    await this.#cluster.applyChange({ planId: plan?.id ?? '' });
    await this.#ended();
    for (const node of [...this.#original, ...this.#joined.values()]) {
      if (!remove.includes(node.id)) continue;
      await node.exited;
      this.#forget(node);
    }
  }

  /** Restores three members of equal weight, even if a case left a change unfinished. */
  async undo(): Promise<void> {
    if (!this.#mayDiffer) return;
    // A failed case may not have waited for its change.
    await this.#underWay;
    await this.#ended();
    const members = (await this.#members()).filter(({ state }) => state === MemberState.MEMBER_STATE_MEMBER);
    const remove = members.map(({ id }) => id).filter((id) => this.#joined.has(id));
    const heavy = members.filter(({ id, weight }) => !remove.includes(id) && weight !== 1);
    const weights = Object.fromEntries(heavy.map(({ id }) => [id, 1]));
    if (remove.length > 0 || heavy.length > 0) await this.apply({ weights, remove });
    await this[Symbol.asyncDispose]();
    this.#mayDiffer = false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.#joined.values()) {
      await node.kill('SIGKILL');
      this.#forget(node);
    }
  }

  get #cluster(): ClusterServiceClient {
    return createClient(ClusterServiceDefinition, this.#asked.channel);
  }

  async #members(): Promise<readonly ClusterMember[]> {
    const { status } = await this.#cluster.getClusterStatus({});
    return status?.members ?? [];
  }

  async #ended(): Promise<void> {
    await until(async () => {
      const { status } = await this.#cluster.getClusterStatus({});
      return (status?.change?.step ?? 0) === 0;
    }, withinMs);
  }

  /** Starts a node with an empty directory, because a cluster rejects the data of a removed node. */
  async #start(id: string): Promise<void> {
    const [client = 0, peer = 0, http = 0] = await freePorts(3);
    const data = join(this.#directory, `${id}-${++this.#starts}`);
    const command = [
      process.execPath,
      ...this.#nodeFlags,
      program,
      'server',
      '--exit-with-parent',
      ...['--join', `127.0.0.1:${this.#asked.ports.peer}`],
      ...['--node', id, '--member', `${id}@127.0.0.1:${client}:${peer}:${http}`],
      ...['--data', data, '--log-format', 'json'],
      ...this.#flagsOf(id),
    ];
    const node = new RealNode(id, { client, peer, http }, data, command, '127.0.0.1', this.#credentials);
    this.#joined.set(id, node);
    node.start();
    const isWaiting = async (): Promise<boolean> =>
      (await this.#members()).some((member) => member.id === id);
    const ended = node.exited.then((code) => {
      throw new Error(`${id} exited with ${code}:\n${node.log}`);
    });
    await Promise.race([until(isWaiting, withinMs), ended]);
    // A later exit is handled elsewhere.
    ended.catch(() => undefined);
  }

  #forget(node: RealNode): void {
    if (!this.#joined.delete(node.id)) return;
    node.channel.close();
    rmSync(node.data, { recursive: true, force: true });
  }
}
