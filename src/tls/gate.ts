/**
 * Finds out what a new connection speaks and who is at its other end, before anything else reads from it. The first byte tells a TLS
 * handshake (22: RFC 8446, 5.1) from plain text, so one port can take both while a cluster moves from one to the other.
 *
 * A connection that must not go on is not cut off: whoever speaks the protocol of the port tells it why. Otherwise a client would see a
 * broken connection and nothing else.
 */

import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { type Caller, callerOf } from '../core/tls/caller.ts';
import { certificateProblem, problemText } from '../core/tls/certificate-problem.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { LogThrottle } from '../observe/log-throttle.ts';
import type { Certificates } from './certificates.ts';
import { markCaller } from './connection-caller.ts';
import { lifeOf } from './credentials.ts';
import { setServerContext } from './tls-server.ts';

export type Requirement = 'off' | 'optional' | 'required';

export interface GateOptions {
  /** `optional`: plain text is fine as well. */
  readonly tls: Exclude<Requirement, 'off'>;
  /** Certificates of the others. */
  readonly certificates: Requirement;
  /** Says why the bearer of a good certificate must not come in all the same. */
  readonly problemOf?: (caller: Caller) => string | undefined;
  /** What plain text, and a connection without a certificate, are told to do. */
  readonly advice: { readonly plainText: string; readonly noCertificate: string };
  /** What is spoken inside of TLS (ALPN, RFC 7301). */
  readonly protocol: 'h2' | 'http/1.1';
  /** The port answers some requests of strangers, so it reports by itself what it has refused. Default: every stranger is reported. */
  readonly servesStrangers?: boolean;
  /**
   * Connections that have not finished their handshake, and those that were refused. Beyond it one of them is closed: the oldest that was
   * refused, or else the oldest handshake. So nobody can keep others out by waiting.
   */
  readonly handshakesMax: number;
  /** A handshake takes at most so long, from the connection on. A connection that was refused ends after the same time. */
  readonly handshakeMsMax: number;
}

export interface GateDependencies {
  readonly env: Env;
  readonly log: Logger;
  readonly certificates: Certificates;
  /** Counts a connection that did not get in. */
  readonly refused: (reason: string) => void;
}

/** Takes a connection over. `problem`: why nothing but this may be said to it. `report` counts and logs that it was said. */
export type Enter = (socket: Socket, problem: string | undefined, report?: () => void) => void;

interface Arrival {
  readonly socket: Socket;
  readonly timer: Timer;
  readonly enter: Enter;
}

const handshakeByte = 22;
/** A client that hangs up in so many handshakes in a row has a reason. Fewer may come from a program that has just ended. */
const leavesMin = 3;
const leaversMax = 1000;
/** The same warning comes at most this often. */
const warningEveryMs = 60_000;

export class Gate {
  readonly #deps: GateDependencies;
  readonly #options: GateOptions;
  /** Never listens. It gets connections whose first byte is that of a handshake. */
  readonly #server: Server;
  /** By the other side's address and port, which is all that the sockets below and inside of TLS have in common. */
  readonly #arrivals = new Map<string, Arrival>();
  /** They may hear why they were refused. */
  readonly #strangers = new Set<Socket>();
  /** Those whose first record has not come. They are the first to go. */
  readonly #silent = new Set<string>();
  readonly #throttle = new LogThrottle(warningEveryMs);
  /** How many handshakes in a row an address has left in the middle. */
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
  }

  /** Connections whose handshake has not ended. */
  get handshakes(): number {
    return this.#arrivals.size;
  }

  admit(socket: Socket, enter: Enter): void {
    const name = nameOf(socket);
    if (name === undefined) {
      socket.destroy(); // it is gone already
      return;
    }
    if (this.#arrivals.size + this.#strangers.size >= this.#options.handshakesMax) this.#dropOldest();
    const { timers } = this.#deps.env;
    const timer = timers.after(this.#options.handshakeMsMax, () => {
      this.#deps.refused('too-slow');
      this.#leave(name, socket);
      socket.destroy();
    });
    this.#arrivals.set(name, { socket, timer, enter });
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
    else {
      const problem = `this port takes TLS only, and the connection is plain text: ${this.#options.advice.plainText}`;
      this.#reject(arrival, socket, 'plain-text', problem);
    }
  }

  #secured(socket: TLSSocket): void {
    const name = nameOf(socket);
    const arrival = name === undefined ? undefined : this.#leave(name);
    if (arrival === undefined) {
      socket.destroy();
      return;
    }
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
        const problem = `this port asks for a certificate, and the connection has shown none: ${noCertificate}`;
        this.#reject(arrival, socket, 'no-certificate', problem);
      }
      return;
    }
    if (!socket.authorized) {
      const code = String(socket.authorizationError);
      const problem = certificateProblem(code) ?? 'other';
      const nowMs = this.#deps.env.clock.wallMicros() / 1000;
      const text = problemText(problem, code, lifeOf(certificate), nowMs);
      this.#reject(arrival, socket, problem, `the certificate that the connection has shown ${text}`);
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
    arrival.enter(socket, undefined);
  }

  /** Many TLS libraries only hang up when they do not accept a certificate. */
  #left(socket: Socket): void {
    const from = String(socket.remoteAddress);
    const leaves = (this.#leaves.get(from) ?? 0) + 1;
    if (this.#leaves.size >= leaversMax) this.#leaves.clear();
    this.#leaves.set(from, leaves);
    if (leaves < leavesMin) return;
    const reason = 'most often the client does not trust the certificate of this node';
    this.#warn(
      'left',
      socket,
      `${leaves} connections in a row ended in the middle of their TLS handshake: ${reason}`,
    );
  }

  /** The handshake failed. Most often the other side does not trust this node's certificate. */
  #broken(error: Error, socket: TLSSocket): void {
    const { code } = error as NodeJS.ErrnoException;
    // Probes and port scanners leave in the middle.
    if (code === 'ECONNRESET' || code === undefined) return;
    const name = nameOf(socket);
    if (name !== undefined) this.#leave(name);
    this.#deps.refused('handshake');
    const reason = /UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_UNKNOWN/.test(code)
      ? 'it does not trust the certificate of this node'
      : error.message.replace(/^.*:SSL routines:[^:]*:/, '').replace(/:[^:]*:\d+:.*$/s, '');
    this.#warn(`handshake ${code}`, socket, `a connection was refused: ${reason}`);
    socket.destroy();
  }

  #reject({ enter }: Arrival, socket: Socket, reason: string, problem: string): void {
    const report = (): void => {
      this.#deps.refused(reason);
      this.#warn(reason, socket, `a connection was refused: ${problem}`);
    };
    if (this.#options.servesStrangers !== true) report();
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
    // A connection that has sent part of a handshake is kept as long as there is one that has sent nothing.
    const [silent] = this.#silent;
    const [oldest = ''] = silent === undefined ? this.#arrivals.keys() : [silent];
    const arrival = this.#leave(oldest);
    if (arrival === undefined) return;
    this.#deps.refused('too-many');
    arrival.socket.destroy();
  }

  /** Ends the wait of a connection. With `socket` only if it is the one that waits under this name. */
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
 * Calls back once the first byte tells what is spoken, and leaves everything to be read. A handshake must have sent its first record by
 * then: the state of TLS is a thousand times as large as the few bytes that hold back the rest.
 */
function readHandshake(socket: Socket, known: (isHandshake: boolean) => void): void {
  let bytes: Buffer = Buffer.alloc(0);
  const read = (): void => {
    const more = socket.read() as Buffer | null;
    if (more === null) return; // nothing yet, or it ends without a word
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
/** A longer record is a mistake, which TLS answers. */
const recordBytesMax = 16 * 1024;

/** Length of the first record with its head (RFC 8446, 5.1). */
function recordBytes(bytes: Buffer): number {
  return Math.min(recordBytesMax, recordHeadBytes + bytes.readUInt16BE(3));
}

function nameOf({ remoteAddress, remotePort }: Socket): string | undefined {
  return remotePort === undefined ? undefined : `${remoteAddress} ${remotePort}`;
}
