/** Logs who is up and who is not, at a level that fits the news. */

import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { Logger } from '../../observe/log.ts';
import type { LivenessChange } from './liveness.ts';

export class LivenessLog {
  readonly #log: Logger;
  readonly #layout: ClusterLayout;
  readonly #heard = new Set<string>();
  /** Peers that were stopped on purpose. */
  readonly #stopping = new Set<string>();

  constructor(dependencies: { readonly log: Logger; readonly layout: ClusterLayout }) {
    this.#log = dependencies.log;
    this.#layout = dependencies.layout;
  }

  changed({ node, from, to, reason }: LivenessChange): void {
    if (to === 'up') {
      this.#heard.add(node);
      this.#log.info({ peer: node, from }, `${node} is up: ${reason}`);
    } else if (this.#heard.has(node)) {
      // A person who stops a node knows about it.
      const level = this.#stopping.has(node) ? 'info' : 'warn';
      this.#log[level]({ peer: node, from, to }, `${node} is ${to}: ${reason}`);
    } else {
      // The nodes of a cluster start one after the other, so a peer that is not there yet is no news.
      const { host, peerPort } = this.#layout.member(node);
      this.#log.info({ peer: node }, `waiting for ${node} at ${host}:${peerPort}: ${reason}`);
    }
  }

  /** The peer has greeted. */
  started(node: string): void {
    this.#stopping.delete(node);
  }

  /** The peer has closed its connection in an orderly way. */
  stopped(node: string): void {
    this.#stopping.add(node);
  }

  /** The node is no member any more. */
  forget(node: string): void {
    this.#heard.delete(node);
    this.#stopping.delete(node);
  }
}
