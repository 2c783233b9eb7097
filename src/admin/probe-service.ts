/** ProbeService: shows a client that this node is responsive, and reports its identity, its cluster and the clock for start deadlines. */

import { type ProbeRequest, ProbeServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { clusterHeader } from '../grpc-server/incoming-call.ts';
import { type Call, type Service, service } from '../grpc-server/service.ts';
import { unavailable } from './member-requests.ts';

export function probeService(
  offeredMicros: () => number | undefined,
  identity: number,
  isBehindBlackHole: () => boolean = () => false,
  clusterUid: () => string | undefined = () => undefined,
): Service {
  const probed = new ProbedConnections();
  return service(
    ProbeServiceDefinition,
    {
      probe: async (request, call) => {
        // Clients treat this status like silence, so they eject the node if another one responds.
        if (isBehindBlackHole())
          throw unavailable('this node cannot replicate to its peers; use another node');
        const uid = clusterUid();
        if (uid !== undefined) call.trailer = [clusterHeader, uid];
        return { clockMicros: offeredMicros(), identity, connectionSilent: probed.isSilent(request, call) };
      },
    },
    { probe: 'none' },
    { alwaysOn: true },
  );
}

/** Probes need no token, so the node remembers only this many connections. Forgetting one can cost its client a resend. */
const connectionsMax = 4096;

interface Probed {
  readonly connection: WeakRef<NonNullable<Call['connection']>>;
  readonly sequence: number | undefined;
  bytesRead: number;
}

/** Tells a client that can't see its connection's progress whether this node still hears that connection. */
export class ProbedConnections {
  readonly #byId = new Map<number, Probed>();

  /** Remembers a first probe, and returns undefined for it. */
  isSilent(
    { connectionId, sequence, second }: ProbeRequest,
    { connection = {} }: Pick<Call, 'connection'>,
  ): boolean | undefined {
    if (connectionId === undefined) return undefined;
    const byId = this.#byId;
    if (second !== true) {
      byId.delete(connectionId);
      if (byId.size >= connectionsMax) byId.delete(byId.keys().next().value as number);
      byId.set(connectionId, {
        connection: new WeakRef(connection),
        sequence,
        bytesRead: connection.socket?.bytesRead ?? 0,
      });
      return undefined;
    }
    const first = byId.get(connectionId);
    if (first === undefined) return true;
    const before = first.bytesRead;
    first.bytesRead = first.connection.deref()?.socket?.bytesRead ?? before;
    return first.sequence !== sequence && first.bytesRead === before;
  }
}
