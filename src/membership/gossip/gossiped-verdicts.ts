/**
 * Publishes a node's verdicts and its incarnation as two gossip entries. A verdict is a node's claim that a
 * peer is suspect or has failed. A verdict includes the generation of the suspected node, so that it never
 * outlives the process that it describes.
 */

import { utf8Bytes, valueBytesMax } from '../core/gossip-message.ts';
import type { GossipState, MemberNews } from '../core/gossip-state.ts';
import { type HeardVerdict, type Verdict, verdictsMax } from '../core/verdict.ts';

/** These keys are part of the protocol. */
const verdictsKey = 'verdicts';
const incarnationKey = 'incarnation';

interface Said extends HeardVerdict {
  /** The generation of the suspected node, or 0 if the verdict's author didn't know it. 0 matches any generation. */
  readonly generation: number;
}

/** Distributes verdicts and incarnations. Its information is secondhand and lags by a few gossip rounds. */
export class GossipedVerdicts {
  readonly #state: GossipState;
  readonly #self: string;
  readonly #incarnations = new Map<string, number>();
  readonly #byAccuser = new Map<string, readonly Said[]>();
  readonly #byAccused = new Map<string, Map<string, Said>>();
  readonly #listeners: ((nodes: Iterable<string>) => void)[] = [];
  #published: readonly Verdict[] = [];

  constructor(state: GossipState, self: string) {
    this.#state = state;
    this.#self = self;
  }

  /** Replaces this node's published verdicts with at most `verdictsMax` new ones. */
  publish(verdicts: readonly Verdict[]): void {
    this.#published = verdicts;
    // Put `failed` verdicts first in case the list is truncated, because they affect request routing.
    const words = [...verdicts]
      .sort((a, b) => (a.state === b.state ? 0 : a.state === 'failed' ? -1 : 1))
      .slice(0, verdictsMax)
      .map(({ node, state, incarnation }) => {
        const { generation } = this.#state.digestOf(node);
        return `${node},${generation.toString(36)},${incarnation},${state === 'failed' ? 'f' : 's'}`;
      });
    while (utf8Bytes(words.join(' ')) > valueBytesMax) words.pop();
    this.#state.set(verdictsKey, words.join(' '));
  }

  /**
   * Republishes this node's verdicts. Must be called periodically. A verdict applies to only one generation of a peer, so it needs
   * updating if the peer restarts but still doesn't respond.
   */
  refresh(): void {
    this.publish(this.#published);
  }

  /** Announces a new incarnation of this node, refuting all verdicts about older ones. */
  announce(incarnation: number): void {
    this.#state.set(incarnationKey, String(incarnation));
  }

  incarnationOf(node: string): number {
    if (node === this.#self) return wholeNumber(this.#state.get(node, incarnationKey));
    return this.#incarnations.get(node) ?? 0;
  }

  verdictsOn(node: string): Iterable<HeardVerdict> {
    const said = this.#byAccused.get(node);
    if (said === undefined) return [];
    const { generation } = this.#state.digestOf(node);
    return [...said.values()].filter(
      (verdict) => verdict.generation === 0 || verdict.generation >= generation,
    );
  }

  /**
   * Registers a listener for gossip updates. It receives the nodes whose incarnation or verdicts may have changed. This node is
   * included if another node suspects it. The listener may call `publish` and `announce`.
   */
  onNews(listener: (nodes: Iterable<string>) => void): void {
    this.#listeners.push(listener);
  }

  /** Processes new gossip entries from other nodes. */
  noticed(news: readonly MemberNews[]): void {
    const touched = new Set<string>();
    for (const { node, restarted, entries } of news) {
      // A restart invalidates the node's incarnation and all verdicts about its previous process.
      if (restarted && (this.#incarnations.delete(node) || this.#byAccused.has(node))) touched.add(node);
      let announces = false;
      let accuses = restarted && this.#byAccuser.has(node);
      for (const { key } of entries) {
        if (key === incarnationKey) announces = true;
        else if (key === verdictsKey) accuses = true;
      }
      if (announces) {
        this.#incarnations.set(node, wholeNumber(this.#state.get(node, incarnationKey)));
        touched.add(node);
      }
      if (accuses) {
        for (const accused of this.#withdraw(node)) touched.add(accused);
        const verdicts = this.#read(node);
        if (verdicts.length > 0) this.#byAccuser.set(node, verdicts);
        else this.#byAccuser.delete(node);
        for (const verdict of verdicts) {
          const about = this.#byAccused.get(verdict.node) ?? new Map<string, Said>();
          this.#byAccused.set(verdict.node, about.set(node, verdict));
          touched.add(verdict.node);
        }
      }
    }
    if (touched.size > 0) for (const listener of this.#listeners) listener(touched);
  }

  /** Discards a former member's verdicts and incarnation. Verdicts about that member remain until their authors withdraw them. */
  forget(node: string): void {
    this.#incarnations.delete(node);
    this.#withdraw(node);
    this.#byAccuser.delete(node);
  }

  /** Removes all verdicts that a node has published, and returns the nodes that the verdicts were about. */
  #withdraw(by: string): readonly string[] {
    const nodes = (this.#byAccuser.get(by) ?? []).map(({ node }) => node);
    for (const accused of nodes) {
      const about = this.#byAccused.get(accused);
      about?.delete(by);
      // Delete empty entries. The keys come from other nodes, so the map could otherwise grow without limit.
      if (about?.size === 0) this.#byAccused.delete(accused);
    }
    return nodes;
  }

  /** Parses a member's current verdicts. Skips unrecognized items, which may come from a newer release. */
  #read(by: string): readonly Said[] {
    const text = this.#state.get(by, verdictsKey) ?? '';
    if (text === '') return [];
    return text
      .split(' ', verdictsMax)
      .map((word) => /^([a-z0-9-]{1,63}),([0-9a-z]{1,11}),([0-9]{1,15}),([fs])$/.exec(word))
      .filter((match) => match !== null)
      .map(
        ([, node = '', generation = '', incarnation, state]): Said => ({
          node,
          by,
          generation: Number.parseInt(generation, 36),
          incarnation: wholeNumber(incarnation),
          state: state === 'f' ? 'failed' : 'suspect',
        }),
      );
  }
}

function wholeNumber(text: string | undefined): number {
  return text !== undefined && /^[0-9]{1,15}$/.test(text) ? Number(text) : 0;
}
