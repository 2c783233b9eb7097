/** Creates siblings by writing one key through two nodes at once, and reports when a read finds them. */

import { randomBytes } from 'node:crypto';
import { GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ConsistencyLevel } from '../../gen/kindred/v1/types.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import type { NetworkCuts } from '../network-cuts.ts';
import type { NodeClients } from './node-clients.ts';
import type { Timeline } from './timeline.ts';

/**
 * The maximum number of checks per key. A limit is needed because the user may merge the siblings before any
 * check finds them.
 */
const checksMax = 600;
const keysMax = 10;
/** Even one node of 50 is a replica for one of this many random keys. */
const attemptsMax = 500;

export class Conflicts {
  readonly #clients: NodeClients;
  readonly #cuts: NetworkCuts;
  readonly #timeline: Timeline;
  /** The keys whose siblings no check has found yet. */
  #unseen: { readonly key: string; checks: number }[] = [];

  constructor(clients: NodeClients, cuts: NetworkCuts, timeline: Timeline) {
    this.#clients = clients;
    this.#cuts = cuts;
    this.#timeline = timeline;
  }

  /** Writes a new shopping cart, and then two concurrent changes to it. Throws UsageError or CallFailure. */
  async create(): Promise<{ readonly key: string; readonly through: readonly string[] }> {
    const [largest = [], other] = this.#cuts.servingSides;
    const [first] = largest;
    const second = other?.[0] ?? largest[1];
    if (first === undefined || second === undefined)
      throw new UsageError('a conflict needs two running nodes. Start or add a node first');
    const key = await this.#newKey(first, other === undefined ? [] : [largest, other]);
    // During a cut, one side can't reach a quorum. If the cut is between regions, each side can still reach a
    // local quorum.
    const duringCut = this.#cuts.isCutBetweenRegions
      ? ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM
      : ConsistencyLevel.CONSISTENCY_LEVEL_ONE;
    const consistency = other === undefined ? undefined : duringCut;
    const put = (node: string, items: readonly string[], context?: Uint8Array) =>
      this.#clients.put({ node, key, consistency }, { items }, context);
    const { context } = await put(first, ['apples']);
    await Promise.all([put(first, ['apples', 'pears'], context), put(second, ['apples', 'plums'], context)]);
    this.#unseen = [...this.#unseen, { key, checks: 0 }].slice(-keysMax);
    return { key, through: [first, second] };
  }

  /** Returns a key that has a replica on each side, because a side can't write any other key. */
  async #newKey(node: string, sides: readonly (readonly string[])[]): Promise<string> {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const key = `playground/cart-${randomBytes(3).toString('hex')}`;
      const replicas = sides.length === 0 ? [] : await this.#clients.replicasOf({ node, key });
      if (sides.every((side) => side.some((id) => replicas.includes(id)))) return key;
    }
    throw new UsageError(
      'no key has a replica on both sides. Heal the network, and give the default bucket more replicas',
    );
  }

  /** Reads the new keys through `node`. Throws CallFailure. */
  async check(node: string): Promise<void> {
    if (this.#cuts.sides().length > 1) return;
    this.#unseen = this.#unseen.filter(({ checks }) => checks < checksMax);
    for (const unseen of this.#unseen) {
      const { key } = unseen;
      unseen.checks++;
      const { state, versions } = await this.#clients.get({ node, key });
      if (state !== GetResponse_State.STATE_CONFLICT) continue;
      unseen.checks = checksMax;
      this.#timeline.add('siblings', `A read through ${node} found ${versions.length} siblings`, { key });
    }
  }
}
