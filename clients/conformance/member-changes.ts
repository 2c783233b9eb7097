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

export interface Change {
  /** Weights from 0.1 to 10, by member ID. Every member has weight 1 when a case starts. */
  readonly weights?: Readonly<Record<string, number>> | undefined;
  /** The node to add or remove. It isn't a member when a case starts. */
  readonly add?: readonly 'n4'[] | undefined;
  readonly remove?: readonly 'n4'[] | undefined;
}

const withinMs = 120_000;

export class MemberChanges {
  readonly #asked: RealNode;
  readonly #directory: string;
  readonly #flags: readonly string[];
  readonly #nodeFlags: readonly string[];
  readonly #credentials: ChannelCredentials | undefined;
  readonly #cluster: ClusterServiceClient;
  #fourth: RealNode | undefined;
  #mayDiffer = false;
  #underWay: Promise<unknown> = Promise.resolve();
  #joined = 0;

  /** `asked` is the member that receives all requests. `flags` are the `kindred server` flags for joining nodes. */
  constructor(
    asked: RealNode,
    directory: string,
    flags: readonly string[],
    nodeFlags: readonly string[],
    credentials: ChannelCredentials | undefined,
  ) {
    this.#asked = asked;
    this.#directory = directory;
    this.#flags = flags;
    this.#nodeFlags = nodeFlags;
    this.#credentials = credentials;
    this.#cluster = createClient(ClusterServiceDefinition, asked.channel);
  }

  /** The client address of the node that joined. */
  get address(): string {
    if (this.#fourth === undefined) throw new Error('n4 has not joined');
    return `127.0.0.1:${this.#fourth.ports.client}`;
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
    if (add.length > 0) await this.#startFourth();
    const { plan } = await this.#cluster.planChange({ weights, add: [...add], remove: [...remove] });
    await this.#cluster.applyChange({ planId: plan?.id ?? '' });
    await this.#ended();
    if (remove.length > 0) await this.#fourthGone();
  }

  /** Restores three members of equal weight, even if a case left a change unfinished. */
  async undo(): Promise<void> {
    if (!this.#mayDiffer) return;
    // A failed case may not have waited for its change.
    await this.#underWay;
    await this.#ended();
    const members = (await this.#members()).filter(({ state }) => state === MemberState.MEMBER_STATE_MEMBER);
    const remove = members.filter(({ id }) => id === 'n4').map(({ id }) => id as 'n4');
    const heavy = members.filter(({ id, weight }) => id !== 'n4' && weight !== 1);
    const weights = Object.fromEntries(heavy.map(({ id }) => [id, 1]));
    if (remove.length > 0 || heavy.length > 0) await this.apply({ weights, remove });
    await this.#fourth?.kill('SIGKILL');
    this.#forgetFourth();
    this.#mayDiffer = false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#fourth?.kill('SIGKILL');
    this.#forgetFourth();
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

  /** Starts n4 with an empty directory, because a cluster rejects the data of a removed node. */
  async #startFourth(): Promise<void> {
    const [client = 0, peer = 0, http = 0] = await freePorts(3);
    const data = join(this.#directory, `n4-${++this.#joined}`);
    const command = [
      process.execPath,
      ...this.#nodeFlags,
      program,
      'server',
      '--exit-with-parent',
      ...['--join', `127.0.0.1:${this.#asked.ports.peer}`],
      ...['--node', 'n4', '--member', `n4@127.0.0.1:${client}:${peer}:${http}`],
      ...['--data', data, '--log-format', 'json'],
      ...this.#flags,
    ];
    const node = new RealNode('n4', { client, peer, http }, data, command, '127.0.0.1', this.#credentials);
    this.#fourth = node;
    node.start();
    const isWaiting = async (): Promise<boolean> => (await this.#members()).some(({ id }) => id === 'n4');
    const ended = node.exited.then((code) => {
      throw new Error(`n4 exited with ${code}:\n${node.log}`);
    });
    await Promise.race([until(isWaiting, withinMs), ended]);
    // A later exit is handled elsewhere.
    ended.catch(() => undefined);
  }

  async #fourthGone(): Promise<void> {
    await this.#fourth?.exited;
    this.#forgetFourth();
  }

  #forgetFourth(): void {
    if (this.#fourth === undefined) return;
    this.#fourth.channel.close();
    rmSync(this.#fourth.data, { recursive: true, force: true });
    this.#fourth = undefined;
  }
}
