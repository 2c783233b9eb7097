/** Queries all replicas of a key, either for their records or for a write with a given request ID. */

import { MalformedError } from '../core/binary.ts';
import { countIn, type ResponseGroup } from '../core/consistency-level.ts';
import { type ReplicaFailure, reportedReason, type Shortfall, shortfallOf } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import { decodeShownRecord } from '../core/linearizable/shown-record.ts';
import { areRegional, isReliable } from '../core/partition-state.ts';
import type { Slowness } from '../core/slowness.ts';
import { crc32 } from '../env/crc32.ts';
import { isImported, type LookupResponse, type LookupResponses } from './core/attempt-lookup.ts';
import { meetsGroup } from './core/read-responses.ts';
import type { ReplicaView, WriteOutcomeResult } from './operation.ts';
import type { FindResponse, ReplicaClient, ReplicaReadResponse } from './replica-client.ts';

/** A key, and the version of the cluster map that was used to look up its replicas. */
export interface AskedKey {
  readonly recordKey: Uint8Array;
  readonly mapVersion: number;
}

/** Returns each replica's view of the key, in the order of `clients`. Unreachable replicas are included. */
export function inspectKey(
  clients: readonly ReplicaClient[],
  { recordKey, mapVersion }: AskedKey,
  timeoutMs: number,
): Promise<readonly ReplicaView[]> {
  const views = clients.map(
    (client) =>
      new Promise<ReplicaView>((resolve) =>
        client.read(
          recordKey,
          false,
          timeoutMs,
          (response) => resolve({ node: client.node, response: viewOf(response) }),
          mapVersion,
        ),
      ),
  );
  return Promise.all(views);
}

function viewOf(response: ReplicaReadResponse): ReplicaView['response'] {
  switch (response.kind) {
    case 'record':
      if (response.bytes === undefined) return { kind: 'absent' };
      try {
        return {
          kind: 'found',
          record: decodeShownRecord(response.bytes, crc32),
          bytes: response.bytes.length,
        };
      } catch (error) {
        if (error instanceof MalformedError) return { kind: 'corrupt' };
        throw error;
      }
    case 'digest':
      return { kind: 'unreachable', why: 'returned a digest instead of the record' };
    case 'failed':
      if (response.reason === 'record-corrupt') return { kind: 'corrupt' };
      return { kind: 'unreachable', why: reportedReason(response.reason) };
  }
}

export interface UnmetLookup {
  readonly kind: 'unmet';
  readonly shortfall: Shortfall;
  readonly failures: readonly ReplicaFailure[];
}

export type FoundWrite = WriteOutcomeResult | UnmetLookup;

const notSeen = { kind: 'not-seen' } as const;
const notSeenSinceImport = { ...notSeen, isImported: true } as const;

/**
 * Looks up a write by request ID, and resolves as soon as any replica has it. The result is `not-seen` only if two conditions hold.
 * First, every replica has responded or failed, because the write may have reached only one of them. Second, enough replicas have
 * responded to meet the consistency level. With `slow`, the lookup doesn't wait for a stalled replica that the level doesn't need.
 */
export async function findWrite(
  clients: readonly ReplicaClient[],
  key: AskedKey,
  requestId: Uint8Array,
  groups: readonly ResponseGroup[],
  timeoutMs: number,
  slow?: Slowness,
): Promise<FoundWrite> {
  return (await askForWrite(clients, key, requestId, { groups, timeoutMs, slow })).result;
}

export interface LookupOptions {
  readonly groups: readonly ResponseGroup[];
  readonly timeoutMs: number;
  readonly slow?: Slowness | undefined;
  /** Waits for the other replicas even after one has reported the write. */
  readonly asksAll?: boolean;
}

/** Like `findWrite`, but also returns each replica's response. */
export async function askForWrite(
  clients: readonly ReplicaClient[],
  { recordKey, mapVersion }: AskedKey,
  requestId: Uint8Array,
  { groups, timeoutMs, slow, asksAll = false }: LookupOptions,
): Promise<{ readonly result: FoundWrite; readonly responses: LookupResponses }> {
  const { promise, resolve } = Promise.withResolvers<FoundWrite>();
  const failures: ReplicaFailure[] = [];
  const responses = new Map<NodeId, LookupResponse>();
  const reliable = new Set<NodeId>();
  const awaited = new Set(clients.map(({ node }) => node));
  let applied: WriteOutcomeResult | undefined;
  const hasResponded = (node: NodeId): boolean => responses.has(node);
  const isTrusted = (node: NodeId): boolean => reliable.has(node);
  const decide = (): void => {
    if (applied !== undefined && !asksAll) resolve(applied);
    if (![...awaited].every((node) => slow?.isStalled(node))) return;
    const lacking = groups.find(
      (group) => !meetsGroup(group, countIn(group, hasResponded), countIn(group, isTrusted)),
    );
    if (lacking === undefined) resolve(applied ?? (isImported(responses) ? notSeenSinceImport : notSeen));
    else if (awaited.size === 0)
      resolve(
        applied ?? { kind: 'unmet', shortfall: shortfallOf(lacking, countIn(lacking, isTrusted)), failures },
      );
  };
  for (const client of clients) {
    const found = (response: FindResponse): void => {
      awaited.delete(client.node);
      if (response.kind === 'failed') failures.push({ node: client.node, reason: response.reason });
      else if (response.kind === 'found') {
        applied ??= { kind: 'applied', dot: response.dot, fingerprint: response.fingerprint };
        responses.set(client.node, response);
        reliable.add(client.node);
      } else {
        if (response.state !== 'empty') responses.set(client.node, response);
        if (isReliable(response.state, areRegional(groups))) reliable.add(client.node);
        else failures.push({ node: client.node, reason: 'syncing' });
      }
      decide();
    };
    client.find(recordKey, requestId, timeoutMs, found, mapVersion);
  }
  const watches = [...awaited].map((node) => slow?.watch(node, decide));
  const result = await promise;
  for (const stopWatching of watches) stopWatching?.();
  return { result, responses };
}
