/**
 * Detects the protocol of a new connection and authenticates it before anything else reads from it. The first byte distinguishes a
 * TLS handshake (22, see RFC 8446, 5.1) from plaintext, so one port can accept both during a migration.
 *
 * A rejected connection is still passed to the port's protocol handler, so that the client gets an error message instead of a
 * reset.
 */

import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { inheritSlot } from '../env/connection-slots.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { LogThrottle } from '../observe/log-throttle.ts';
import type { Certificates } from './certificates.ts';
import { CertifiedConnections } from './certified-connections.ts';
import { markCaller } from './connection-caller.ts';
import { type Caller, callerOf } from './core/caller.ts';
import { certificateProblem, problemText } from './core/certificate-problem.ts';
import { type Credentials, lifeOf } from './credentials.ts';
import { setServerContext } from './tls-server.ts';

export type Requirement = 'off' | 'optional' | 'required';

export interface GateOptions {
  /** Whether TLS is required. With `optional`, the port also accepts plaintext. */
  readonly tls: Exclude<Requirement, 'off'>;
  /** Whether the remote side must present a certificate. */
  readonly certificates: Requirement;
  /** Runs extra checks on a caller whose certificate is valid. Returns the reason to reject the caller, if any. */
  readonly problemOf?: (caller: Caller) => string | undefined;
  /** The advice to add to the error message, for each reason that a connection can be rejected. */
  readonly advice: { readonly plainText: string; readonly noCertificate: string };
  /** The ALPN protocol (RFC 7301). */
  readonly protocol: 'h2' | 'http/1.1';
  /**
   * True if the port serves some requests without authentication. In that case, the port's handler reports rejections, and the gate
   * doesn't.
   */
  readonly servesUnauthenticated?: boolean;
  /** True if a connection stays open after its certificate has expired or its CA has been removed. */
  readonly keepsConnections?: boolean;
  /**
   * The limit on the total number of pending handshakes and rejected connections. At the limit, the gate
   * closes the oldest rejected connection. If there is none, it closes the oldest handshake. Idle connections
   * therefore can't lock out clients.
   */
  readonly handshakesMax: number;
  /**
   * The handshake timeout, measured from when the connection is accepted. It also limits how long a rejected connection stays open.
   */
  readonly handshakeMsMax: number;
}

export interface GateDependencies {
  readonly env: Env;
  readonly log: Logger;
  readonly certificates: Certificates;
  /** Counts a rejected connection. */
  readonly rejected: (reason: string) => void;
}

/**
 * Takes over a connection. If `problem` is set, the connection was rejected, and the handler must do nothing but respond with that
 * error. Calling `report` counts and logs the rejection.
 */
export type Enter = (socket: Socket, problem: string | undefined, report?: () => void) => void;

interface Arrival {
  readonly socket: Socket;
  readonly timer: Timer;
  readonly enter: Enter;
  /** A reload during the handshake doesn't change the CAs that the handshake trusts. */
  readonly credentials: Credentials;
}

const handshakeByte = 22;
/** Warn only after this many consecutive aborted handshakes, because one or two may just mean that a client exited. */
const abortedHandshakesMin = 3;
const abortingAddressesMax = 1000;
const warningEveryMs = 60_000;

export class Gate {
  readonly #deps: GateDependencies;
  readonly #options: GateOptions;
  /** This server never listens. The gate hands it the connections that start with a TLS handshake. */
  readonly #server: Server;
  /** Pending connections, keyed by remote address and port, because a raw socket and its TLS socket share no other identifier. */
  readonly #arrivals = new Map<string, Arrival>();
  /** Rejected connections that are kept open so that the client can receive the error. */
  readonly #strangers = new Set<Socket>();
  /** Connections that haven't sent their first TLS record. They are evicted before other handshakes. */
  readonly #silent = new Set<string>();
  readonly #certified = new CertifiedConnections();
  readonly #throttle = new LogThrottle(warningEveryMs);
  /** The number of consecutive aborted handshakes per address. */
  readonly #leaves = new Map<string, number>();

  constructor(dependencies: GateDependencies, options: GateOptions) {
    const { certificates } = dependencies;
    this.#deps = dependencies;
    this.#options = options;
    this.#server = createServer({
      requestCert: options.certificates !== 'off',
      rejectUnauthorized: false,
      ALPNProtocols: [options.protocol],
    });
    setServerContext(this.#server, certificates.current.context);
    this.#server.on('secureConnection', (socket) => this.#secured(socket));
    this.#server.on('tlsClientError', (error, socket) => this.#broken(error, socket));
    certificates.onChange(() => setServerContext(this.#server, certificates.current.context));
    certificates.onPoll(() =>
      this.#certified.closeInvalid(
        certificates.current,
        dependencies.env.clock.wallMicros() / 1000,
        (socket, reason) => this.#warn(reason, socket, `a connection was closed: ${reason}`),
      ),
    );
  }

  /** The number of pending handshakes. */
  get handshakes(): number {
    return this.#arrivals.size;
  }

  admit(socket: Socket, enter: Enter): void {
    const name = nameOf(socket);
    if (name === undefined) {
      socket.destroy(); // already disconnected
      return;
    }
    if (this.#arrivals.size + this.#strangers.size >= this.#options.handshakesMax) this.#dropOldest();
    const { timers } = this.#deps.env;
    const timer = timers.after(this.#options.handshakeMsMax, () => {
      this.#deps.rejected('too-slow');
      this.#leave(name, socket);
      socket.destroy();
    });
    this.#arrivals.set(name, { socket, timer, enter, credentials: this.#deps.certificates.current });
    this.#silent.add(name);
    socket.once('close', () => {
      const hasBegun = !this.#silent.has(name);
      if (this.#leave(name, socket) !== undefined && hasBegun) this.#left(socket);
    });
    readHandshake(socket, (isHandshake) => {
      this.#silent.delete(name);
      if (isHandshake) this.#server.emit('connection', socket);
      else this.#plain(name, socket);
    });
  }

  #plain(name: string, socket: Socket): void {
    const arrival = this.#leave(name, socket);
    if (arrival === undefined) return;
    if (this.#options.tls === 'optional') arrival.enter(socket, undefined);
    else this.#reject(arrival, socket, 'plain-text', this.#plainTextProblem);
  }

  get #plainTextProblem(): string {
    // The CLI looks for the phrase "takes TLS only" in this message and adds its own advice.
    return `this port takes TLS only, but the connection is plaintext: ${this.#options.advice.plainText}`;
  }

  /** Returns the rejection for a plaintext request, on a port that requires TLS for only some of its endpoints. */
  plainTextRejection(socket: Socket): { readonly problem: string; readonly report: () => void } {
    const problem = this.#plainTextProblem;
    return { problem, report: () => this.#report(socket, 'plain-text', problem) };
  }

  #report(socket: Socket, reason: string, problem: string): void {
    this.#deps.rejected(reason);
    this.#warn(reason, socket, `a connection was rejected: ${problem}`);
  }

  #secured(socket: TLSSocket): void {
    const name = nameOf(socket);
    const arrival = name === undefined ? undefined : this.#leave(name);
    if (arrival === undefined) {
      socket.destroy();
      return;
    }
    inheritSlot(socket, arrival.socket);
    this.#leaves.delete(String(socket.remoteAddress));
    socket.on('error', () => socket.destroy());
    if (this.#options.certificates === 'off') {
      arrival.enter(socket, undefined);
      return;
    }
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined) {
      if (this.#options.certificates === 'optional') arrival.enter(socket, undefined);
      else {
        const { noCertificate } = this.#options.advice;
        const problem = `this port requires a client certificate, but none was presented: ${noCertificate}`;
        this.#reject(arrival, socket, 'no-certificate', problem);
      }
      return;
    }
    if (!socket.authorized) {
      const code = String(socket.authorizationError);
      const problem = certificateProblem(code) ?? 'other';
      const nowMs = this.#deps.env.clock.wallMicros() / 1000;
      const text = problemText(problem, code, lifeOf(certificate), nowMs);
      this.#reject(arrival, socket, problem, `the presented certificate ${text}`);
      return;
    }
    const { CN: commonName } = socket.getPeerCertificate().subject;
    const caller = callerOf(String(commonName ?? ''), certificate.subjectAltName);
    const problem = this.#options.problemOf?.(caller);
    if (problem !== undefined) {
      this.#reject(arrival, socket, 'wrong-name', problem);
      return;
    }
    markCaller(socket, caller);
    if (this.#options.keepsConnections !== true)
      this.#certified.add(socket, certificate, arrival.credentials);
    arrival.enter(socket, undefined);
  }

  /** Records an aborted handshake. Many TLS libraries simply disconnect if they don't trust a certificate. */
  #left(socket: Socket): void {
    const from = String(socket.remoteAddress);
    const leaves = (this.#leaves.get(from) ?? 0) + 1;
    if (this.#leaves.size >= abortingAddressesMax) this.#leaves.clear();
    this.#leaves.set(from, leaves);
    if (leaves < abortedHandshakesMin) return;
    const reason = 'the client probably does not trust the certificate of this node';
    this.#warn(
      'left',
      socket,
      `${leaves} consecutive connections closed during the TLS handshake: ${reason}`,
    );
  }

  /** Handles a failed handshake, which usually means that the client doesn't trust this node's certificate. */
  #broken(error: Error, socket: TLSSocket): void {
    const { code } = error as NodeJS.ErrnoException;
    // Health checks and port scanners disconnect mid-handshake.
    if (code === 'ECONNRESET' || code === undefined) return;
    const name = nameOf(socket);
    if (name !== undefined) this.#leave(name);
    this.#deps.rejected('handshake');
    const reason = /UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_UNKNOWN/.test(code)
      ? 'the client does not trust the certificate of this node'
      : error.message.replace(/^.*:SSL routines:[^:]*:/, '').replace(/:[^:]*:\d+:.*$/s, '');
    this.#warn(`handshake ${code}`, socket, `a connection was rejected: ${reason}`);
    socket.destroy();
  }

  #reject({ enter }: Arrival, socket: Socket, reason: string, problem: string): void {
    const report = (): void => this.#report(socket, reason, problem);
    if (this.#options.servesUnauthenticated !== true) report();
    this.#strangers.add(socket);
    const timer = this.#deps.env.timers.after(this.#options.handshakeMsMax, () => socket.destroy());
    socket.once('close', () => {
      timer.cancel();
      this.#strangers.delete(socket);
    });
    enter(socket, problem, report);
  }

  #warn(kind: string, { remoteAddress }: Socket, text: string): void {
    const { env, log } = this.#deps;
    if (this.#throttle.allows(kind, env.clock.monotonicMs())) log.warn({ from: remoteAddress }, text);
  }

  #dropOldest(): void {
    const [stranger] = this.#strangers;
    if (stranger !== undefined) {
      this.#strangers.delete(stranger);
      stranger.destroy();
      return;
    }
    // Evict connections that haven't started a handshake before those that have.
    const [silent] = this.#silent;
    const [oldest = ''] = silent === undefined ? this.#arrivals.keys() : [silent];
    const arrival = this.#leave(oldest);
    if (arrival === undefined) return;
    this.#deps.rejected('too-many');
    arrival.socket.destroy();
  }

  /** Removes a pending connection. If `socket` is given, it must match the one registered under `name`. */
  #leave(name: string, socket?: Socket): Arrival | undefined {
    const arrival = this.#arrivals.get(name);
    if (arrival === undefined || (socket !== undefined && arrival.socket !== socket)) return undefined;
    arrival.timer.cancel();
    this.#arrivals.delete(name);
    this.#silent.delete(name);
    return arrival;
  }
}

/**
 * Detects the protocol without consuming any bytes. For TLS, waits for the whole first record, so that a
 * stalled client can't make the node allocate TLS state. That state takes about a thousand times as much
 * memory as the few bytes that the client sent.
 */
function readHandshake(socket: Socket, known: (isHandshake: boolean) => void): void {
  let bytes: Buffer = Buffer.alloc(0);
  const read = (): void => {
    const more = socket.read() as Buffer | null;
    if (more === null) return; // no data yet, or the connection closed
    bytes = bytes.length === 0 ? more : Buffer.concat([bytes, more]);
    const isHandshake = bytes[0] === handshakeByte;
    if (isHandshake && (bytes.length < recordHeadBytes || bytes.length < recordBytes(bytes))) return;
    socket.off('readable', read);
    socket.unshift(bytes);
    known(isHandshake);
  };
  socket.on('readable', read);
}

const recordHeadBytes = 5;
/** The maximum number of bytes to wait for. A longer TLS record is invalid, and the TLS library will reject it. */
const recordBytesMax = 16 * 1024;

/** Returns the length of the first record, including its header (RFC 8446, 5.1). */
function recordBytes(bytes: Buffer): number {
  return Math.min(recordBytesMax, recordHeadBytes + bytes.readUInt16BE(3));
}

function nameOf({ remoteAddress, remotePort }: Socket): string | undefined {
  return remotePort === undefined ? undefined : `${remoteAddress} ${remotePort}`;
}
