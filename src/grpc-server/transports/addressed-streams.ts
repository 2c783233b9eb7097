/**
 * Rejects calls that are meant for another node or cluster. A client names its cluster in each call, and also the node in each call to a
 * discovered address, because gRPC can reconnect silently and the address can then lead somewhere else. The check comes before
 * authentication, so that a node of another cluster doesn't fail the call permanently for its token.
 *
 * Calls with oversized headers are rejected even before that, because the later steps copy the headers.
 */

import type { StatusObject } from '@grpc/grpc-js';
import { type Failure, grouped } from '../../core/failure.ts';
import { fieldsMax, listBytesMax } from '../../http2/hpack-decoder.ts';
import type { ServeStream } from '../../http2/server-connection.ts';
import type { CallFailures } from '../call-failures.ts';
import { failureBlock, failureHeaders } from '../failure-block.ts';
import { clusterHeader, previousAttemptsHeader } from '../incoming-call.ts';
import type { Route } from '../routes.ts';
import { headerOf, type ServeNodeStream } from './authenticated-streams.ts';

/** The header that holds the `PlacementNode.identity` of the node that a call is meant for. */
export const identityHeader = 'kindred-identity';

/** HTTP/2 adds this to the length of each field in a list. */
const fieldOverheadBytes = 32;
const oversizedHeaders: Failure = {
  kind: 'invalid',
  reason: 'too-large',
  field: 'metadata',
  problem: `the request headers exceed ${fieldsMax} fields or ${grouped(listBytesMax)} bytes. Send a smaller token or fewer headers`,
};

export interface Addressee {
  /** The node's `ProbeResponse.identity`, in decimal. */
  readonly identity: string;
  /** See `ServerDependencies.clusterUid`. */
  readonly clusterUid?: (() => string | undefined) | undefined;
  /** See `ServerDependencies.unavailable`. */
  readonly unavailable?: (() => Failure) | undefined;
  readonly routes: ReadonlyMap<string, Route>;
  readonly failures: CallFailures;
}

export function addressedStreams(node: Addressee, serve: ServeStream): ServeStream {
  return (stream, head, connection) => {
    if (head.isForThisNode !== true) {
      const status = rejection(node, head.path, (name) => headerOf(head, name), head.isTooLarge === true);
      if (status !== undefined) {
        stream.respond(failureBlock(status), true);
        return;
      }
      // The decision can change when the cluster gets its UID.
      head.isForThisNode = node.clusterUid?.() !== undefined;
    }
    serve(stream, head, connection);
  };
}

/** Returns a listener for the `stream` event. `raw` has a name and a value for each header. */
export function addressedNodeStreams(
  node: Addressee,
  serve: ServeNodeStream,
): (...event: [...Parameters<ServeNodeStream>, flags: number, raw?: readonly string[]]) => void {
  return (stream, headers, _flags, raw = []) => {
    const listBytes = raw.reduce((bytes, { length }) => bytes + length + fieldOverheadBytes / 2, 0);
    const isTooLarge = raw.length > 2 * fieldsMax || listBytes > listBytesMax;
    const status = rejection(node, headers[':path'] ?? '', (name) => headers[name], isTooLarge);
    if (status === undefined) {
      serve(stream, headers);
      return;
    }
    // Ignore stream errors, because the call is already over.
    stream.on('error', () => {});
    stream.respond(failureHeaders(status), { endStream: true });
  };
}

/** Probes and health checks are always served, so that the client can find out which node it has reached. */
function rejection(
  node: Addressee,
  path: string,
  header: (name: string) => unknown,
  isTooLarge: boolean,
): StatusObject | undefined {
  const failure = isTooLarge ? oversizedHeaders : (node.unavailable?.() ?? mismatch(node, header));
  if (failure === undefined) return undefined;
  const method = node.routes.get(path)?.method;
  if (method?.alwaysOn === true && !isTooLarge) return undefined;
  return node.failures.rejectCaller(method, failure, Number(header(previousAttemptsHeader)) > 0);
}

function mismatch(
  { identity, clusterUid }: Addressee,
  header: (name: string) => unknown,
): Failure | undefined {
  const uid = clusterUid?.();
  if (uid !== undefined && (header(clusterHeader) ?? uid) !== uid) return { kind: 'other-cluster', uid };
  return (header(identityHeader) ?? identity) === identity ? undefined : { kind: 'misdirected' };
}
