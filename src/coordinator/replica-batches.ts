/** The coordinator's client for batch calls to any replica. The calls don't report why they failed, because single calls follow. */

import { MalformedError } from '../core/binary.ts';
import type { NodeId } from '../core/identity.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { sleep } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import { nameOfDigest } from '../env/xxhash.ts';
import type { CallOf, ReplyBody } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { isUnsupported, request } from '../peer-link/peer-request.ts';
import type { RecordBatchCalls } from '../replica/record-batches.ts';
import { EngineError } from '../storage/engine.ts';
import { absentDigest, type Digest } from './core/read-core.ts';
import { digestLength } from './replica-client.ts';

interface BatchOptions {
  readonly timeoutMs: number;
  readonly mapVersion: number;
}

export interface ReplicaBatches {
  /** Returns a digest for each key, or `undefined` if the call failed. */
  readDigests(
    node: NodeId,
    keys: Uint8Array[],
    options: BatchOptions,
  ): Promise<readonly Digest[] | undefined>;
  /** Returns true if the replica has stored all of the records. Otherwise, it may have stored any of them. */
  merge(node: NodeId, call: CallOf<'mergeRecords'>, options: BatchOptions): Promise<boolean>;
  /** Returns true if the replica has stored the note, or has no history to store it in. */
  noteImport(node: NodeId, call: CallOf<'noteImport'>, options: BatchOptions): Promise<boolean>;
}

export interface ReplicaBatchesDependencies {
  readonly self: NodeId;
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly local: RecordBatchCalls;
  readonly linkOf: (node: NodeId) => Pick<PeerLink, 'call'>;
  /** Called for errors that indicate a bug. */
  readonly onUnexpected: (error: unknown) => void;
}

export function replicaBatches({
  self,
  env,
  local,
  linkOf,
  onUnexpected,
}: ReplicaBatchesDependencies): ReplicaBatches {
  /** Times out like a peer call, because the disk can be slow. */
  async function callLocal<Call>(
    handler: (call: Call, context: Parameters<RecordBatchCalls['readDigests']>[1]) => Promise<ReplyBody>,
    call: Call,
    { timeoutMs, mapVersion }: BatchOptions,
  ): Promise<ReplyBody | undefined> {
    const wait = new AbortController();
    const timeout = sleep(env.timers, timeoutMs, wait.signal).then(() => undefined);
    try {
      return await Promise.race([
        handler(call, { deadlineMs: env.clock.monotonicMs() + timeoutMs, mapVersion }),
        timeout,
      ]);
    } catch (error) {
      if (![EngineError, MalformedError, WrongLayoutError].some((type) => error instanceof type))
        onUnexpected(error);
      return undefined;
    } finally {
      wait.abort();
    }
  }

  async function rawDigests(
    node: NodeId,
    keys: Uint8Array[],
    options: BatchOptions,
  ): Promise<readonly Uint8Array[]> {
    if (node === self) {
      const reply = await callLocal(local.readDigests, { keys }, options);
      return reply?.$case === 'recordDigests' ? reply.value.digests : [];
    }
    const outcome = await request(linkOf(node), 'readDigests', { keys }, options);
    return outcome.kind === 'reply' ? outcome.value.digests : [];
  }

  return {
    async readDigests(node, keys, options) {
      const digests = await rawDigests(node, keys, options);
      const isValid =
        digests.length === keys.length &&
        digests.every(({ length }) => length === 0 || length === digestLength);
      return isValid
        ? digests.map((digest) => (digest.length === 0 ? absentDigest : nameOfDigest(digest)))
        : undefined;
    },
    async noteImport(node, call, options) {
      if (node === self) return (await callLocal(local.noteImport, call, options)) !== undefined;
      const outcome = await request(linkOf(node), 'noteImport', call, options);
      return outcome.kind === 'reply' || isUnsupported(outcome);
    },
    async merge(node, call, options) {
      if (node === self)
        return (await callLocal(local.mergeRecords, call, options))?.$case === 'recordsMerged';
      return (await request(linkOf(node), 'mergeRecords', call, options)).kind === 'reply';
    },
  };
}
