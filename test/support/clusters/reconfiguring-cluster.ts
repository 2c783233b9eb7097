/** Wired nodes that change their cluster map but move no data, with a reliable network and a manual clock. */

import { type MapMember, membersOf } from '../../../src/core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import { nodeId } from '../../../src/core/identity.ts';
import { ChangeProgress } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { silentLogger } from '../../../src/observe/log.ts';
import type { CallOutcome } from '../../../src/peer-link/call-outcome.ts';
import type { CallBody } from '../../../src/peer-link/peer-calls.ts';
import type { IdentityStore } from '../../../src/storage/stores/identity-store.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { helloOf, replace, replyOf, type WiredNode, wiredNode } from '../services/wired-node.ts';

export interface ReconfiguringMember extends Pick<WiredNode, 'layout' | 'reconfiguration'> {
  readonly node: WiredNode;
  readonly identity: IdentityStore;
  /** The phases of the maps that the member has adopted. */
  readonly steps: string[];
  isUp: boolean;
  /** Whether the member accepts new connections while its peers consider it down. */
  responses: boolean;
  /** Whether the member reports its part of every change as done. */
  isDone: boolean;
  /** See `ChangeProgress`. */
  droppedUpTo: number;
}

export class ReconfiguringCluster {
  readonly env: FakeEnv = new FakeEnv();
  readonly members: Map<string, ReconfiguringMember> = new Map();
  readonly waiting: MapMember[] = [];
  readonly #gossip = new Map<string, string>();
  readonly #ids: readonly string[];

  private constructor(ids: readonly string[]) {
    this.#ids = ids;
  }

  static async of(ids: string): Promise<ReconfiguringCluster> {
    const cluster = new ReconfiguringCluster(ids.split(' '));
    for (const id of cluster.#ids) await cluster.start(id);
    return cluster;
  }

  member(id: string): ReconfiguringMember {
    const member = this.members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return member;
  }

  async join(id: string): Promise<void> {
    const { layout } = await this.start(id);
    this.waiting.push(layout.member(id));
  }

  /** Starts a node with an empty disk. */
  async start(id: string): Promise<ReconfiguringMember> {
    const log = Object.assign(silentLogger(), {
      error: ({ error }: { readonly error: unknown }) => {
        throw error;
      },
    });
    const members = (this.#ids.includes(id) ? this.#ids : [id]).map(entryOf);
    const node = await wiredNode({
      self: id,
      members,
      env: this.env,
      log,
      settings: { 'cluster.id': 'blue' },
    });
    const { layout, reconfiguration, peers } = node;
    const state = { steps: [], isUp: true, responses: false, isDone: true, droppedUpTo: 0 };
    const member: ReconfiguringMember = {
      node,
      layout,
      reconfiguration,
      identity: node.store.identity,
      ...state,
    };
    const isUp = (peer: string): boolean => this.members.get(peer)?.isUp === true;
    replace(peers, {
      link: (peer) => ({
        connected: true,
        redial: () => {},
        peer: isUp(peer) ? helloOf(this.member(peer).node) : undefined,
        call: (call, _, callback) => void this.#send(id, peer, call).then(callback),
      }),
      isUp: (peer) => peer === id || isUp(peer),
    });
    replace(peers.liveness, { isUp });
    replace(peers.gossip.state, {
      set: (key, value) => void this.#gossip.set(`${id} ${key}`, value),
      get: (peer, key) => this.#gossip.get(`${peer} ${key}`),
    });
    replace(node.storeSync, { respond: async () => ({ isRebuilding: false }) });
    replace(node.changePart, {
      get progress() {
        return progressOf(member);
      },
    });
    const { waiting } = this;
    replace(node.waitingNodes, {
      addressProblem: async () => undefined,
      // Members see different values for a node's free space, because they receive it at different times.
      get list() {
        return waiting.map((each) => ({ ...each, diskFree: Number(id.slice(1)) }));
      },
    });
    layout.onChange((map) => {
      member.steps.push(map.change?.step ?? 'settled');
      this.#shakeHands(member);
    });
    this.members.get(id)?.reconfiguration.stop();
    this.members.set(id, member);
    for (const each of this.members.values()) this.#shakeHands(each);
    reconfiguration.start();
    return member;
  }

  /** Runs until idle without advancing time. */
  async settle(): Promise<void> {
    for (let ticks = 0; ticks < 30; ticks++) {
      this.env.settle();
      await new Promise(setImmediate);
    }
  }

  async pass(durationMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 250) {
      this.env.advance(250);
      await this.settle();
    }
  }

  /** Advances time until the promise settles, and returns its value. */
  async outcomeOf<Value>(promise: Promise<Value>): Promise<Value> {
    let isOver = false;
    const over = promise.finally(() => {
      isOver = true;
    });
    for (let turns = 0; turns < 100 && !isOver; turns++) await this.pass(250);
    return over;
  }

  /** A node learns its peers' stores from their handshakes. */
  #shakeHands({ node }: ReconfiguringMember): void {
    for (const [id, peer] of this.members)
      if (id !== node.self && node.layout.isMember(id))
        node.exchanges.checkHandshake(nodeId(id), helloOf(peer.node));
  }

  async #send(from: string, node: NodeId, call: CallBody): Promise<CallOutcome> {
    const [sender, receiver] = [this.member(from), this.members.get(node)];
    const isLinked = membersOf(sender.layout.map).some(({ id }) => id === node);
    const isProbe = call.$case === 'tellMap' && call.value.map === '';
    if (!isLinked || !sender.isUp || !(receiver?.isUp || (receiver?.responses && isProbe)))
      return { kind: 'not-sent', reason: 'not-connected' };
    const { layout, reconfiguration } = receiver;
    return { kind: 'reply', reply: await replyOf({ layout, peerCalls: reconfiguration.calls }, from, call) };
  }
}

function progressOf({ layout, identity, isDone: done, droppedUpTo }: ReconfiguringMember): ChangeProgress {
  const progress = { number: layout.version, store: identity.replicaId, done, droppedUpTo };
  return { ...ChangeProgress.decode(new Uint8Array()), ...progress, waitsFor: done ? '' : 'copies' };
}

/** An ID may start with `e` or `u` instead of `n`, which puts the member in the region `eu` or `us`. */
function entryOf(id: string): { readonly id: string; readonly [setting: string]: string } {
  const region = id.startsWith('e') ? 'eu' : 'us';
  return { id, host: `127.0.0.${id.slice(1)}`, zone: `zone-${id}`, ...(!id.startsWith('n') && { region }) };
}
