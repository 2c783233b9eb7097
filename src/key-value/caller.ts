/**
 * Who has made a request. The author of a write travels with it when another node executes it. Nodes encode such requests themselves, so a
 * client can't forge the author.
 */

import { noAuthor } from '../core/history/entry.ts';
import { ForwardedAuthor } from '../gen/kindred/peer/v1/peer.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import type { PassedOn } from '../linearizable/key-operation.ts';

/** A client, or another node acting for its client. All information about the caller belongs here. */
export type Caller =
  /** `rights` is `undefined` if the client is unrestricted, or was authorized earlier as `identity`. */
  | {
      readonly kind: 'client';
      readonly rights: CallerRights | undefined;
      readonly identity?: string;
      /** The history of a linearizable value that this node imports. */
      readonly history?: Uint8Array | undefined;
    }
  | {
      readonly kind: 'node';
      /** The sender's map version. */
      readonly mapVersion: number;
      /** Set if the sender expects this node to be the key's leader. */
      readonly leads?: PassedOn | undefined;
      /** The region of the node that the client called. */
      readonly region?: string | undefined;
      /** The encoded request, which names the author of a write. */
      readonly request?: Uint8Array;
    };

/** Returns the region of the node that the client called. */
export function regionOf({ how: { caller }, node }: Located): string | undefined {
  return (caller.kind === 'node' ? caller.region : undefined) ?? node.region?.();
}

interface Located {
  readonly how: { readonly caller: Caller };
  readonly node: { readonly region?: () => string | undefined };
}

export function senderOf(caller: Caller): ForwardedAuthor {
  if (caller.kind === 'node') return authorIn(caller.request);
  return { author: authorOf(caller.identity ?? caller.rights?.describe().identity), history: caller.history };
}

export function authorOf(identity: string | undefined): Uint8Array {
  return identity === undefined || identity === '' ? noAuthor : Buffer.from(identity);
}

/** `request` is an encoded message of any type. */
export function withAuthor(request: Uint8Array, author: Uint8Array, history?: Uint8Array): Uint8Array {
  if (author.length === 0 && history === undefined) return request;
  return Buffer.concat([request, ForwardedAuthor.encode({ author, history }).finish()]);
}

export function authorIn(request: Uint8Array | undefined): ForwardedAuthor {
  return request === undefined ? { author: noAuthor } : ForwardedAuthor.decode(request);
}
