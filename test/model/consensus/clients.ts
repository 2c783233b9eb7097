/** Clients that read and write the key, time out, and retry through other nodes. */

import { newestOf, stateOf } from '../../../src/linearizable/core/key-agreement.ts';
import type { KeyRequest } from '../../../src/linearizable/core/key-request.ts';
import {
  type BlockedRequest,
  type ServedRequest,
  serveRequest,
} from '../../../src/linearizable/core/serve-request.ts';
import type { History } from './history.ts';
import { jointRead } from './joint-read.ts';
import { askOwners, lead } from './leader.ts';
import type { Client, ClientOperation, OperationResult, Seen } from './operations.ts';
import { ownHistory } from './request-history.ts';
import type { Message, Node, World } from './world.ts';

const attemptsMax = 4;

export class Clients {
  readonly #world: World;
  readonly #history: History;
  readonly #clients: readonly Client[];
  readonly #operations: ClientOperation[] = [];
  #writes = 0;

  constructor(world: World, history: History) {
    this.#world = world;
    this.#history = history;
    const seen: Seen = { write: 0, revision: 0 };
    this.#clients = Array.from({ length: world.weather.clients }, () => ({ operation: undefined, seen }));
  }

  get areDone(): boolean {
    const hasBegunAll = this.#operations.length >= this.#world.weather.operations;
    return hasBegunAll && this.#clients.every(({ operation }) => operation === undefined);
  }

  /** True if a write that is deduplicated only by its request ID may still arrive. Tombstones outlive such writes. */
  get hasWritesInFlight(): boolean {
    return this.#operations.some(
      ({ hasId, condition, isOpen, underWay }) =>
        hasId && condition !== 'revision' && (isOpen || [...underWay].some(({ isServed }) => isServed())),
    );
  }

  beginSome(): void {
    const { operations, pace } = this.#world.weather;
    for (const client of this.#clients) {
      if (client.operation !== undefined || this.#operations.length >= operations) continue;
      if (this.#world.chance(pace)) this.#begin(client);
    }
  }

  giveUpSome(): void {
    const { impatience } = this.#world.weather;
    for (const { operation } of this.#clients) {
      if (operation === undefined || !this.#world.chance(impatience * 0.3)) continue;
      if (operation.hasId && operation.attempt < attemptsMax) this.#attempt(operation);
      else this.#end(operation, undefined);
    }
  }

  giveUpAll(): void {
    for (const { operation } of this.#clients) if (operation !== undefined) this.#end(operation, undefined);
  }

  hear({ operation, attempt, result }: Extract<Message, { readonly kind: 'response' }>): void {
    if (!operation.isOpen || attempt !== operation.attempt) return;
    this.#end(operation, result.kind === 'forgotten' ? undefined : result);
  }

  #begin(client: Client): void {
    const { random, weather, step } = this.#world;
    const { theme } = weather;
    const isRead = random.percent(theme === 'damage' || theme === 'repairs' ? 60 : 40);
    const deletes = ['deletions', 'moves', 'handover', 'returns', 'stragglers'].includes(theme) ? 50 : 30;
    const kind = isRead ? 'read' : random.percent(deletes) ? 'delete' : 'put';
    const condition = {
      read: undefined,
      delete: random.pick(['present', 'revision'] as const),
      put:
        theme === 'retries' ? undefined : random.pick([undefined, 'absent', 'revision', 'revision'] as const),
    }[kind];
    const operation: ClientOperation = {
      client,
      kind,
      write: isRead ? 0 : ++this.#writes,
      condition,
      seen: client.seen,
      hasId: !isRead && random.percent(80),
      calledAt: step,
      sentAt: step,
      attempt: 0,
      isOpen: true,
      underWay: new Set(),
    };
    this.#operations.push(operation);
    client.operation = operation;
    this.#attempt(operation);
  }

  #attempt(operation: ClientOperation): void {
    const { random, weather, nodes, messages, newestLayout, step } = this.#world;
    operation.attempt++;
    operation.sentAt = step;
    let to: Node | undefined;
    for (const node of nodes) {
      if (node.lead !== undefined && node.lead.round > (to?.lead?.round ?? 0)) to = node;
    }
    if (to === undefined || !this.#world.chance(weather.steady)) {
      const acceptor = random.pick(newestLayout.groups.at(-1) as readonly number[]);
      to = (random.percent(50) ? this.#world.nodeWith(acceptor) : undefined) ?? random.pick(nodes);
    }
    if (this.#world.chance(weather.loss)) return;
    const message: Message = { kind: 'request', to, operation, attempt: operation.attempt };
    messages.push(message);
    const isServed = (): boolean => messages.includes(message);
    operation.underWay.add({ isServed });
    // A request may reach two nodes. The client accepts only the response to the later attempt.
    const mayRepeat = operation.hasId && operation.attempt < attemptsMax;
    if (mayRepeat && this.#world.chance(weather.twice)) this.#attempt(operation);
  }

  /** Ends the operation. An `undefined` result means that the client never learned the outcome. */
  #end(
    operation: ClientOperation,
    result: Extract<OperationResult, { readonly kind: 'answered' }> | undefined,
  ): void {
    const { client, kind, condition, calledAt, sentAt, attempt } = operation;
    operation.isOpen = false;
    client.operation = undefined;
    const never = Number.POSITIVE_INFINITY;
    if (result === undefined) {
      if (kind !== 'read') this.#history.add(operation, undefined, 0, calledAt, never);
      return;
    }
    const { isApplied, state, step } = result;
    client.seen = state;
    // A rejection applies only to the last attempt. An earlier attempt may still take effect.
    const isUncertain = kind !== 'read' && !isApplied && attempt > 1 && condition !== 'revision';
    if (isUncertain) this.#history.add(operation, undefined, 0, calledAt, never);
    const earliest = step ?? (isUncertain ? sentAt : calledAt);
    this.#history.add(operation, isApplied, state.write, earliest, step ?? this.#world.step);
  }
}

export function serveClient(
  world: World,
  { to: node, operation, attempt }: Extract<Message, { readonly kind: 'request' }>,
): void {
  const { process } = node;
  const served = { isServed: () => node.process === process };
  operation.underWay.add(served);
  const response = (result: OperationResult | undefined): void => {
    operation.underWay.delete(served);
    if (result === undefined || world.chance(world.weather.loss)) return;
    world.messages.push({ kind: 'response', operation, attempt, result });
  };
  if (operation.kind !== 'read' || !world.chance(world.weather.quorumReads))
    askLeader(world, node, operation, attempt, response);
  else if (!world.weather.readsJointly) readQuorum(world, node, operation, response);
  else
    jointRead(world, node, (read) => {
      if (read === undefined) readQuorum(world, node, operation, response);
      else
        response({
          kind: 'answered',
          isApplied: true,
          state: seenOf(world, read.state.revision),
          step: read.step,
        });
    });
}

/** Reads without the leader if a majority agrees. */
function readQuorum(
  world: World,
  node: Node,
  operation: ClientOperation,
  response: (result: OperationResult | undefined) => void,
): void {
  const { groups } = world.layoutOf(node);
  askOwners(world, node, groups, { call: () => ({ kind: 'read', round: 0 }), needs: 'write' }, (shown) => {
    const newest = shown && newestOf(groups, shown);
    const state = newest && shown && stateOf(newest, shown);
    if (state === undefined || !(newest?.isCommitted === true || world.bug === 'newest-seen-is-read')) {
      askLeader(world, node, operation, 1, response);
      return;
    }
    world.counts.quorumReads++;
    response({ kind: 'answered', isApplied: true, state: seenOf(world, state.revision) });
  });
}

function askLeader(
  world: World,
  node: Node,
  operation: ClientOperation,
  attempt: number,
  response: (result: OperationResult | undefined) => void,
): void {
  const { bug } = world;
  const { write } = operation;
  if (bug === 'requests-in-memory' && operation.hasId && node.remembered.has(write)) {
    response({ kind: 'answered', isApplied: true, state: operation.seen });
    return;
  }
  const request = requestOf(operation, attempt, world);
  lead(
    world,
    node,
    (present, key) =>
      serveRequest(present, key, request, { clusterMicros: () => 0, ageMs: () => 0 }, ownHistory(node)),
    (served) => {
      if (served?.kind === 'written') node.remembered.add(write);
      response(served && resultOf(world, operation, served));
    },
  );
}

function requestOf(
  { kind, write, condition, seen, hasId }: ClientOperation,
  attempt: number,
  world: World,
): KeyRequest {
  const value = kind === 'put' ? Uint8Array.of(write) : undefined;
  const id = Uint8Array.of(write, 0, 0, 0, 0, 0, 0, 0);
  const change: KeyRequest['change'] = ({ revision }, stamp) => {
    world.lineage.applied(write, revision, stamp);
    // The model stores the write number in place of the expiration time.
    return { value, expiresAt: write };
  };
  return {
    condition:
      condition === 'revision'
        ? { kind: condition, revision: seen.revision }
        : condition && { kind: condition },
    change: kind === 'read' ? undefined : change,
    mark: hasId && world.bug !== 'requests-in-memory' ? { id, body: write } : undefined,
    // Without a revision, only marked attempts are guaranteed to be applied once, so mark them all, as the HTTP API does.
    isRetry: (attempt > 1 || condition !== 'revision') && world.bug !== 'forgotten-is-refused',
    joins: write % 2 === 0,
  };
}

function resultOf(
  world: World,
  { kind, write }: ClientOperation,
  served: ServedRequest | BlockedRequest,
): OperationResult | undefined {
  switch (served.kind) {
    case 'blocked':
      throw new Error('this model has no transactions');
    case 'written':
      world.lineage.acknowledged(write, served.revision);
      return { kind: 'answered', isApplied: true, state: { write, revision: served.revision } };
    case 'unchanged':
      return { kind: 'answered', isApplied: kind === 'read', state: seenOf(world, served.state.revision) };
    case 'forgotten':
      return { kind: 'forgotten' };
    case 'id-reused':
      throw new Error('every write has a unique request ID');
    case 'failed':
      return undefined;
  }
}

function seenOf(world: World, revision: number): Seen {
  return { write: world.writeOf.get(revision) ?? -1, revision };
}
