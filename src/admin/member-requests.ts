/**
 * Lets any member serve an administrative request that concerns another member or a whole machine. The member that the client called
 * checks the permissions and writes the audit log. Peer links verify who is at their other end, so a request can't reach the wrong node.
 */

import { status } from '@grpc/grpc-js';
import type { NodeContext } from '../context/node-context.ts';
import { machineEntryOf } from '../core/cluster-map/shards.ts';
import { invalid, OperationError } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { byMachine } from '../core/layout/machines.ts';
import type { AdminResult } from '../gen/kindred/peer/v1/peer.ts';
import { ErrorDetail, ErrorReason } from '../gen/kindred/v1/types.ts';
import { nodeHeader } from '../grpc-server/incoming-call.ts';
import type { Call, MessageType } from '../grpc-server/service.ts';
import { itemStatusOf, StatusError } from '../grpc-server/status.ts';
import type { Peers } from '../membership/peers.ts';
import { type RequestFailure, request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';

export interface MemberRequestsDependencies extends Pick<NodeContext, 'self' | 'env' | 'layout'> {
  readonly peers: Pick<Peers, 'link'>;
  /** Returns true if the failure detector has declared the member failed. */
  readonly isFailed: (node: NodeId) => boolean;
}

/** A node, or a machine with its shards. */
export interface Subject {
  readonly id: string;
  readonly members: readonly NodeId[];
}

export interface MemberMethod<Request, Response> {
  /** Members of different releases exchange this name, so it must not change. */
  readonly name: string;
  readonly requestType: MessageType<Request>;
  readonly responseType: MessageType<Response>;
}

/** Runs a method on a member, which may be this node. `deadlineMs` is monotonic. Rejects with OperationError or StatusError. */
export type AskMember<Request, Response> = (
  node: NodeId,
  request: Request,
  deadlineMs: number,
) => Promise<Response>;

export interface ShardResponses<Response> {
  readonly responses: readonly Response[];
  /** The shards that are down, are starting or didn't respond in time. */
  readonly missing: readonly NodeId[];
}

/** The share of the time that a member spends on a request. The rest is left for its reply. */
const deadlineShare = 0.9;
/** The share of the time that a machine's shards have to respond. The rest is left for reporting the responses that have arrived. */
const shardsDeadlineShare = 0.8;
const noBytes = new Uint8Array(0);
const read = {
  kind: 'read',
  hasRequestId: false,
  isRetry: false,
  mapVersion: 0,
  encodeContext: undefined,
} as const;

export class MemberRequests {
  readonly calls: Required<Pick<PeerCallHandlers, 'adminCall'>> = {
    adminCall: async ({ method, request: bytes }, { deadlineMs }) => ({
      $case: 'adminResult',
      value: await this.#serve(method, bytes, deadlineMs),
    }),
  };
  readonly #deps: MemberRequestsDependencies;
  readonly #methods = new Map<string, (request: Uint8Array, deadlineMs: number) => Promise<Uint8Array>>();

  constructor(dependencies: MemberRequestsDependencies) {
    this.#deps = dependencies;
  }

  /** Serves a method to the other members, and returns the function that calls it. */
  define<Request, Response>(
    { name, requestType, responseType }: MemberMethod<Request, Response>,
    handle: (request: Request, deadlineMs: number) => Promise<Response>,
  ): AskMember<Request, Response> {
    const { self, env, peers, isFailed } = this.#deps;
    this.#methods.set(name, async (bytes, deadlineMs) =>
      responseType.encode(await handle(decoded(requestType, bytes), deadlineMs)).finish(),
    );
    return async (node, value, deadlineMs) => {
      if (node === self) return await handle(value, deadlineMs);
      if (isFailed(node)) throw unavailable(`${node} is down or unreachable from ${self}`);
      const timeoutMs = Math.max(1, Math.floor(deadlineMs - env.clock.monotonicMs()));
      const call = { method: name, request: requestType.encode(value).finish() };
      const outcome = await request(peers.link(node), 'adminCall', call, { timeoutMs });
      if (outcome.kind !== 'reply') throw errorOf(node, outcome);
      if (outcome.value.status !== undefined) throw new StatusError(outcome.value.status);
      return responseType.decode(outcome.value.response);
    };
  }

  /**
   * Asks all of a subject's members. A shard that has just crashed or hangs counts as missing, like one that has been declared failed.
   * Rejects if no member responds, or if one rejects the request.
   */
  async askAll<Response>(
    { members }: Subject,
    deadlineMs: number,
    ask: (node: NodeId, deadlineMs: number) => Promise<Response>,
  ): Promise<ShardResponses<Response>> {
    const nowMs = this.#deps.env.clock.monotonicMs();
    const untilMs = members.length === 1 ? deadlineMs : nowMs + (deadlineMs - nowMs) * shardsDeadlineShare;
    const results = await Promise.allSettled(members.map((node) => ask(node, untilMs)));
    const responses = results.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
    for (const one of results)
      if (one.status === 'rejected' && (responses.length === 0 || !isUnreachable(one.reason)))
        throw one.reason;
    return { responses, missing: members.filter((_, index) => results[index]?.status === 'rejected') };
  }

  /** Returns the member or the machine with this ID, if there is one. */
  find(id: string): Subject | undefined {
    const { self } = this.#deps;
    // This node may have been removed from the cluster.
    if (id === self) return { id, members: [self] };
    const found = this.#deps.layout.members.filter((member) => member.id === id || member.machine === id);
    const [members] = byMachine(found);
    return members && { id, members: members.map((member) => member.id) };
  }

  /** Returns what a call is about: the ID in its header, or else the shard whose port it reached. Throws OperationError. */
  subjectOf({ node, localPort }: Call): Subject {
    if (node !== undefined) {
      const named = this.find(node);
      if (named === undefined) throw invalid(nodeHeader, 'is not the ID of a member or a machine');
      return named;
    }
    const { self, layout } = this.#deps;
    const { machine } = layout.self;
    const { clientPort, httpPort } = machineEntryOf(layout.self);
    const isShared = machine !== undefined && (localPort === clientPort || localPort === httpPort);
    return (isShared ? this.find(machine) : undefined) ?? { id: self, members: [self] };
  }

  async #serve(method: string, bytes: Uint8Array, deadlineMs: number): Promise<AdminResult> {
    const { self, env } = this.#deps;
    const handle = this.#methods.get(method);
    if (handle === undefined)
      return { response: noBytes, status: unavailable(`${self} is not serving clients yet`).item };
    const nowMs = env.clock.monotonicMs();
    try {
      return {
        response: await handle(bytes, nowMs + (deadlineMs - nowMs) * deadlineShare),
        status: undefined,
      };
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      return { response: noBytes, status: itemStatusOf(error.failure, read) };
    }
  }
}

/** Decodes a message from another member. Throws OperationError if it is malformed. */
export function decoded<Message>(type: MessageType<Message>, bytes: Uint8Array): Message {
  try {
    return type.decode(bytes);
  } catch {
    throw invalid('request', 'cannot be decoded');
  }
}

export function unavailable(message: string, code: status = status.UNAVAILABLE): StatusError {
  const detail = ErrorDetail.create({ reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE, safeToRetry: true });
  return new StatusError({ code, message, detail });
}

function isUnreachable(error: unknown): boolean {
  return (
    error instanceof StatusError && [status.UNAVAILABLE, status.DEADLINE_EXCEEDED].includes(error.item.code)
  );
}

function errorOf(node: NodeId, failure: RequestFailure): StatusError {
  if (failure.kind === 'timed-out')
    return unavailable(`${node} did not respond in time`, status.DEADLINE_EXCEEDED);
  const why = failure.kind === 'error' ? failure.error.message : failure.reason;
  return unavailable(`the request to ${node} failed (${why})`);
}
