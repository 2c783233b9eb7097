/** A node's certificates, and the TLS requirements of each of its ports. */

import type { IncomingMessage } from 'node:http';
import type { Config } from '../config/config.ts';
import { requiresCredentials } from '../config/open-ports.ts';
import type { NodeContext } from '../context/node-context.ts';
import { peerChannels } from '../env/network.ts';
import type { CallerAccess } from '../grpc-server/caller-access.ts';
import { type HttpGate, httpConnectionsMax } from '../observe/http.ts';
import type { PeerSockets } from '../peer-link/peer-sockets.ts';
import { type SecureSocketsDependencies, secureSockets } from '../peer-link/secure-sockets.ts';
import { Certificates } from '../tls/certificates.ts';
import { callerAt } from '../tls/connection-caller.ts';
import type { Caller } from '../tls/core/caller.ts';
import { type NodeNameOptions, nodeNameProblem } from '../tls/core/node-name.ts';
import { Gate, type GateOptions } from '../tls/gate.ts';

export interface SecurePorts {
  readonly certificates: Certificates;
  /** Each port has a gate that enforces its TLS requirements. The gate is `undefined` if TLS is off for that port. */
  readonly clients: Gate | undefined;
  readonly http: HttpGate | undefined;
  readonly peers: PeerSockets | undefined;
}

export interface SecurePortsDependencies
  extends Pick<SecureSocketsDependencies, 'nodeAt' | 'machineOf'>,
    Pick<NodeContext, 'env' | 'log' | 'metrics'> {
  /** Whether the cluster currently has other members. By default, it's true if the configuration has other members or seeds. */
  readonly hasPeers?: () => boolean;
  /** Checks the tokens of requests for metrics. Without it, no token is accepted. */
  readonly access?: () => CallerAccess;
}

/** Returns `undefined` if the node has no certificate. Throws ConfigError if the certificate files are unusable. */
export function securePorts(
  {
    tls,
    limits,
    cluster,
    members,
    node,
    join,
    http,
    listen,
    insecure,
  }: Pick<Config, 'tls' | 'http' | 'limits' | 'members' | 'node' | 'join' | 'listen' | 'insecure'> & {
    readonly cluster: { readonly id: string | undefined };
  },
  {
    env,
    log,
    metrics,
    nodeAt,
    machineOf,
    access,
    hasPeers = () => members.length > 1 || join.length > 0,
  }: SecurePortsDependencies,
): SecurePorts | undefined {
  const { certificate, key, ca, reloadMs } = tls;
  if (certificate === undefined || key === undefined) return undefined;
  const names: NodeNameOptions = { template: tls.nodeName, cluster: cluster.id };
  const ownName = members.find(({ id }) => id === node)?.machine ?? node;
  const problemOf = (bearer: Caller): string | undefined =>
    tls.peers === 'off' ? undefined : nodeNameProblem(bearer, ownName, names);
  const certificates = new Certificates(
    { env, log },
    {
      files: { certificate, key, ca },
      reloadMs,
      problemOf,
      hasPeers: () => tls.peers !== 'off' && hasPeers(),
    },
  );
  metrics.certificateRemainingSeconds.readWith(() =>
    certificates.daysLeft.map(([certificate, days]) => [certificate, days * 86_400]),
  );
  const bounds = {
    // Limit pending TLS handshakes so that they can't exhaust the connection limit.
    handshakesMax: Math.min(limits.handshakesMax, Math.ceil(limits.connectionsMax / 2)),
    handshakeMsMax: limits.handshakeMsMax,
  };
  const gate = (
    port: keyof typeof advice,
    options: Omit<GateOptions, 'advice' | keyof typeof bounds> & Partial<typeof bounds>,
  ): Gate =>
    new Gate(
      { env, log, certificates, rejected: (reason) => metrics.connectionsRejected.with(port, reason).add() },
      { ...bounds, ...options, advice: advice[port] },
    );
  const { clients, peers, clientCertificates } = tls;
  const webGate = httpGate(tls, http, (options) => gate('http', options), bounds.handshakesMax);
  return {
    certificates,
    clients:
      clients === 'off'
        ? undefined
        : gate('client', { tls: clients, certificates: clientCertificates, protocol: 'h2' }),
    http:
      webGate && requiresCredentials({ tls, listen, insecure })
        ? { ...webGate, metricsProblem: (request) => metricsProblem(request, access?.()) }
        : webGate,
    peers:
      peers === 'off'
        ? undefined
        : secureSockets(
            {
              certificates,
              nodeAt,
              machineOf,
              gate: gate('peer', {
                tls: peers === 'required' ? 'required' : 'optional',
                certificates: 'required',
                // Require a node certificate, so that unknown callers learn nothing about the cluster. The peer handshake later
                // checks which node the caller is.
                problemOf: (caller) => nodeNameProblem(caller, undefined, names),
                protocol: 'h2',
                // A link outlives the renewal of its certificate, and the certificates of a cluster often expire at the same moment.
                keepsConnections: true,
                // Leave room for all the other nodes to open all their channels at once.
                handshakesMax: bounds.handshakesMax + peerChannels.length * members.length,
              }),
            },
            { names, connectsSecurely: peers !== 'optional' },
          ),
  };
}

/**
 * Creates the gate of the HTTP port. `/metrics` follows `tls.metrics`. The API follows `tls.clients`, so that the API is never
 * easier to reach than the client port. If only one of the two settings requires TLS, the gate accepts plaintext connections, and
 * the port checks each request.
 */
function httpGate(
  { metrics, clients, clientCertificates }: Config['tls'],
  http: Config['http'],
  create: (options: Omit<GateOptions, 'advice' | 'handshakeMsMax'>) => Gate,
  clientHandshakesMax: number,
): HttpGate | undefined {
  const needs = { metrics, api: http.api ? clients : metrics };
  if (needs.metrics === 'off' && needs.api === 'off') return undefined;
  const gate = create({
    tls: needs.metrics === 'required' && needs.api === 'required' ? 'required' : 'optional',
    certificates: clientCertificates,
    protocol: 'http/1.1',
    servesUnauthenticated: true,
    // Use a lower limit, because this port allows few connections and health probes must always be able to connect.
    handshakesMax: Math.max(
      httpConnectionsMax / 2,
      http.api ? Math.min(clientHandshakesMax, http.connectionsMax) : 0,
    ),
  });
  return {
    admit: (socket, enter) => gate.admit(socket, enter),
    plainTextRejection: (socket, endpoint) =>
      needs[endpoint] === 'required' && !('encrypted' in socket)
        ? gate.plainTextRejection(socket)
        : undefined,
  };
}

/** Metrics name buckets, identities and members, so every caller needs the same permission as for `kindred status`. */
async function metricsProblem(
  request: IncomingMessage,
  access: CallerAccess | undefined,
): Promise<string | undefined> {
  const certificate = callerAt(request);
  const { authorization } = request.headers;
  await access?.verify(authorization);
  const rights = access?.rightsOf({
    authorization,
    certificate,
    address: request.socket.remoteAddress,
  });
  // A node that has no cluster yet has no permissions to check, and no buckets or identities to reveal.
  const isAllowed =
    rights === undefined
      ? certificate !== undefined
      : rights.rejection('inspect', { kind: 'cluster' }) === undefined;
  if (isAllowed) return undefined;
  return '/metrics requires a client certificate or the header "authorization: Bearer TOKEN", for an identity that has the permission inspect:*';
}

/** The troubleshooting advice that is included in each port's error messages. */
const advice = {
  client: {
    plainText: "connect with TLS and trust the cluster's CA (kindred --ca ca.crt)",
    noCertificate:
      "present a client certificate (set KINDRED_CERT and KINDRED_KEY, or use kindred --cert and --key). Some TLS libraries don't send a certificate that the cluster's CA hasn't signed",
  },
  http: {
    plainText: 'use https://',
    noCertificate: 'present a client certificate (curl --cert alice.crt --key alice.key)',
  },
  peer: {
    plainText:
      'give the connecting node a certificate and tls.peers: required, as with --config FILE. While you are enabling TLS, use tls.peers: preferred on all nodes first',
    noCertificate: 'set tls.certificate on the other node',
  },
} as const;
