/** Calls between nodes about the cluster map. A call to this node itself does not use the network. */

import type { NodeId } from '../core/identity.ts';
import type { ChangeProgress, MapVote, ToldMap, VoteOnMap } from '../gen/kindred/peer/v1/peer.ts';
import type { CallBody, CallOutcome, ReplyBody } from '../peer-link/peer-calls.ts';
import type { PeerCallHandler, PeerCallHandlers } from '../peer-link/served-calls.ts';

type MapCall = Extract<CallBody, { readonly $case: 'tellMap' | 'voteOnMap' | 'readChange' }>;

/** What a member answered, or why it did not: the end of a sentence that begins with its name. */
export type Response<Reply> =
  | { readonly kind: 'answer'; readonly value: Reply }
  | { readonly kind: 'none'; readonly problem: string };

export interface MemberCallsDependencies {
  readonly self: NodeId;
  /** Sends a call to another member. */
  readonly send: (
    node: NodeId,
    call: CallBody,
    timeoutMs: number,
    callback: (outcome: CallOutcome) => void,
  ) => void;
  /** What this node answers itself. */
  readonly handlers: Required<Pick<PeerCallHandlers, MapCall['$case']>>;
  readonly monotonicMs: () => number;
}

/** Long enough for a vote on a slow disk. */
const timeoutMs = 3_000;

export class MemberCalls {
  readonly #deps: MemberCallsDependencies;

  constructor(dependencies: MemberCallsDependencies) {
    this.#deps = dependencies;
  }

  /** `map`: the text of the map. Empty: only ask. */
  async tellMap(node: NodeId, map: string): Promise<Response<ToldMap>> {
    const reply = await this.#ask(node, { $case: 'tellMap', value: { map } });
    return reply.kind === 'answer' && reply.value.$case === 'toldMap'
      ? { kind: 'answer', value: reply.value.value }
      : noneOf(reply);
  }

  async voteOnMap(node: NodeId, value: VoteOnMap): Promise<Response<MapVote>> {
    const reply = await this.#ask(node, { $case: 'voteOnMap', value });
    return reply.kind === 'answer' && reply.value.$case === 'mapVote'
      ? { kind: 'answer', value: reply.value.value }
      : noneOf(reply);
  }

  async readChange(node: NodeId): Promise<Response<ChangeProgress>> {
    const reply = await this.#ask(node, { $case: 'readChange', value: {} });
    return reply.kind === 'answer' && reply.value.$case === 'changeProgress'
      ? { kind: 'answer', value: reply.value.value }
      : noneOf(reply);
  }

  async #ask(node: NodeId, call: MapCall): Promise<Response<ReplyBody>> {
    if (node === this.#deps.self) return { kind: 'answer', value: await this.#askSelf(call) };
    const outcome = await new Promise<CallOutcome>((resolve) =>
      this.#deps.send(node, call, timeoutMs, resolve),
    );
    switch (outcome.kind) {
      case 'reply':
        return { kind: 'answer', value: outcome.reply };
      case 'timed-out':
        return { kind: 'none', problem: `did not answer within ${timeoutMs / 1_000} s` };
      case 'not-sent':
      case 'lost':
        return { kind: 'none', problem: 'cannot be reached' };
    }
  }

  /** Rejects if this node's own disk fails. */
  async #askSelf(call: MapCall): Promise<ReplyBody> {
    const { self, monotonicMs, handlers } = this.#deps;
    const handler = handlers[call.$case] as PeerCallHandler<MapCall['value']>;
    return handler(call.value, { node: self, deadlineMs: monotonicMs() + timeoutMs, placedBy: 0 });
  }
}

function noneOf(reply: Response<ReplyBody>): Response<never> {
  if (reply.kind === 'none') return reply;
  const { value } = reply;
  return {
    kind: 'none',
    problem: value.$case === 'error' ? `refused: ${value.value.message}` : 'answered something else',
  };
}
