/** Sends this node's claims on request IDs to the replicas, and releases them. */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Timer } from '../../env/env.ts';
import type { ClaimRequests } from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import type { Span } from '../../observe/tracing/span.ts';
import { isUnsupported, type RequestFailure, request } from '../../peer-link/peer-request.ts';
import { tracedLink } from '../../peer-link/traced-calls.ts';
import { grantWithoutClaims } from '../../previous-release/unclaimed-updates.ts';
import { type ClaimTable, type Grant, grants } from '../core/claim-table.ts';
import { failureOf } from '../peer-replica.ts';
import type { FailedCall } from '../replica-client.ts';
import type { LocalClaims } from './local-claims.ts';

export interface ClaimsDependencies extends Pick<NodeContext, 'env'> {
  readonly table: ClaimTable;
  readonly local: Pick<LocalClaims, 'claim'>;
  readonly peers: Pick<Peers, 'link'>;
}

/** How an attempt has ended: without a dot, with a dot that has met its level, or with one that hasn't. */
export type ClaimEnd = 'abandoned' | 'completed' | 'unknown';

export interface ClaimCall {
  readonly timeoutMs: number;
  readonly mapVersion: number;
  readonly isRetry: boolean;
  readonly span: Span | undefined;
}

/** Completed claims only take memory, so their releases wait to share a call. */
const releaseDelayMs = 50;
const releaseTimeoutMs = 5_000;

export class Claims {
  readonly #deps: ClaimsDependencies;
  readonly #releases = new Map<NodeId, Record<Exclude<ClaimEnd, 'unknown'>, number[]>>();
  #timer: Timer | undefined;
  #nextNumber: number;

  constructor(dependencies: ClaimsDependencies) {
    this.#deps = dependencies;
    this.#nextNumber = Math.floor(dependencies.env.random.id53() / 2);
  }

  /** Reserves consecutive claim numbers, and returns the first. */
  reserve(count: number): number {
    this.#nextNumber += count;
    return this.#nextNumber - count;
  }

  /** Throws EngineError. */
  askSelf(claim: ClaimRequests, ignoresGaps?: true): Grant {
    return this.#deps.local.claim(claim, true, ignoresGaps);
  }

  async ask(node: NodeId, claim: ClaimRequests, call: ClaimCall): Promise<Grant | FailedCall> {
    const link = tracedLink(this.#deps.peers.link(node), node, call.span);
    const outcome = await request(link, 'claim', claim, call);
    if (outcome.kind === 'reply')
      return grants[outcome.value.grant - 1] ?? { kind: 'failed', reason: 'lost' };
    if (!isUnsupported(outcome)) return failureOf(outcome);
    const found = await grantWithoutClaims<RequestFailure>(claim.requestIds, call.isRetry, (requestId) =>
      request(link, 'find', { key: claim.key, requestId }, call),
    );
    return typeof found === 'string' ? found : failureOf(found);
  }

  /** Returns the processes that this node's calls reach. */
  processesOf(nodes: readonly NodeId[]): ClaimRequests['processes'] {
    return nodes.flatMap((nodeId) => {
      const { peer } = this.#deps.peers.link(nodeId);
      return peer === undefined ? [] : [{ nodeId, generation: peer.generation }];
    });
  }

  /** A release can be lost. A retry of that request then needs every replica, until the claim expires. */
  release(number: number, asked: readonly NodeId[], end: ClaimEnd): void {
    const { table, env } = this.#deps;
    if (end === 'unknown') {
      table.keep(number);
      return;
    }
    table.abandon(number);
    for (const node of asked) {
      if (!this.#releases.has(node)) this.#releases.set(node, { abandoned: [], completed: [] });
      this.#releases.get(node)?.[end].push(number);
    }
    if (end === 'abandoned') this.flush();
    else if (asked.length > 0) this.#timer ??= env.timers.after(releaseDelayMs, () => this.flush());
  }

  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const [node, numbers] of this.#releases)
      void request(this.#deps.peers.link(node), 'releaseClaims', numbers, { timeoutMs: releaseTimeoutMs });
    this.#releases.clear();
  }
}
