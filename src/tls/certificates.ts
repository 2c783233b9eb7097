/**
 * Holds a node's current certificates and reloads them. It polls the files instead of watching them, because Kubernetes swaps a
 * parent symlink and network file systems send no events.
 */

import { readFile } from 'node:fs/promises';
import { ConfigError } from '../config/config-error.ts';
import { decodeTextFile, readTextFile } from '../config/text-file.ts';
import { type Alarm, sentenceOf } from '../core/alarm.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Env, Timer } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import type { Caller } from './core/caller.ts';
import { daysLeft, isOverdue, isValidAt, type Life } from './core/certificate-life.ts';
import { certificateProblem } from './core/certificate-problem.ts';
import {
  type ChainLink,
  type CredentialFiles,
  type Credentials,
  type CredentialTexts,
  credentialsOf,
} from './credentials.ts';
import { mutualHandshakeError } from './tls-server.ts';

export interface CertificatesDependencies {
  readonly env: Env;
  readonly log: Logger;
}

export interface CertificatesOptions {
  readonly files: CredentialFiles;
  readonly reloadMs: number;
  /** Returns the reason why peers would reject the name in this node's certificate, if any. */
  readonly problemOf: (bearer: Caller) => string | undefined;
  /** Returns true if peers need to accept the certificate. A single-node cluster may use a server-only certificate. */
  readonly hasPeers: () => boolean;
}

export class Certificates implements BackgroundService {
  readonly #env: Env;
  readonly #log: Logger;
  readonly #options: CertificatesOptions;
  readonly #timer: Timer;
  readonly #listeners: (() => void)[] = [];
  readonly #pollListeners: (() => void)[] = [];
  #texts: CredentialTexts;
  #current: Credentials;
  /** What the last poll found, if it failed: either the invalid file contents or the read error. */
  #rejected: string | undefined;
  #problem: string | undefined;
  /** The credentials that passed the test handshake most recently. */
  #accepted: Credentials | undefined;
  /** The reason that other nodes would reject the current certificate, if any. */
  #rejection: string | undefined;
  #loggedAlarms: readonly string[] = [];
  #isLooking = false;

  /** Throws ConfigError if the files are invalid. */
  constructor({ env, log }: CertificatesDependencies, options: CertificatesOptions) {
    const { files, reloadMs, problemOf } = options;
    this.#env = env;
    this.#log = log;
    this.#options = options;
    try {
      const read = readTextFile;
      const { certificate, key, ca } = files;
      this.#texts = { certificate: read(certificate), key: read(key), ca: ca === undefined ? ca : read(ca) };
      this.#current = credentialsOf(this.#texts, files);
    } catch (cause) {
      throw new ConfigError([`tls: ${(cause as Error).message}`], { cause });
    }
    const problem = problemOf(this.#current.bearer);
    if (problem !== undefined) log.warn(`other nodes will reject this node's certificate: ${problem}`);
    this.#timer = env.timers.every(reloadMs, () => void this.look());
    void this.#checkCurrent();
  }

  get current(): Credentials {
    return this.#current;
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Calls the listener after each poll of the files, whether or not they have changed. */
  onPoll(listener: () => void): void {
    this.#pollListeners.push(listener);
  }

  /**
   * The days until expiration for each role in the chain (node, intermediate or CA). If a role has several certificates, the
   * earliest expiration is used.
   */
  get daysLeft(): readonly (readonly [certificate: string, days: number])[] {
    const days = new Map<string, number>();
    for (const { role, life } of this.#current.chain) {
      days.set(role, Math.min(days.get(role) ?? Number.POSITIVE_INFINITY, daysLeft(life, this.#nowMs)));
    }
    return [...days];
  }

  get alarms(): readonly Alarm[] {
    if (this.#problem === undefined) return this.#currentAlarms;
    const unused = {
      summary: `new certificates are not used: ${this.#problem}`,
      problem: `The certificate files changed, but this node can't use them: ${this.#problem}.`,
      remedy:
        'Fix the files before you restart the node, because the previous certificates exist only in its memory.',
    };
    return [...this.#currentAlarms, unused];
  }

  get #currentAlarms(): readonly Alarm[] {
    const alarms = this.#current.chain.map((link) => lifeAlarm(nameOf(link), link.life, this.#nowMs));
    if (this.#rejection !== undefined) {
      alarms.push({
        summary: this.#rejection,
        problem: "Other nodes would reject this node's certificate.",
        remedy: `Replace the certificate files, which the node reloads automatically. ${sentenceOf(this.#rejection)}`,
      });
    }
    return alarms.filter((alarm) => alarm !== undefined);
  }

  /** Reloads the files. Keeps the current certificates if the new ones are unusable. */
  async look(): Promise<void> {
    if (this.#isLooking) return;
    this.#isLooking = true;
    try {
      const { certificate, key, ca } = this.#options.files;
      const [newCertificate, newKey, newCa] = await Promise.all(
        [certificate, key, ca].map(async (path) =>
          path === undefined ? path : decodeTextFile(path, await readFile(path)),
        ),
      );
      await this.#take({ certificate: newCertificate as string, key: newKey as string, ca: newCa });
    } catch (error) {
      this.#reject((error as Error).message, (error as Error).message);
    } finally {
      for (const listener of this.#pollListeners) listener();
      await this.#checkCurrent();
      this.#isLooking = false;
    }
  }

  stop(): void {
    this.#timer.cancel();
  }

  async #take(texts: CredentialTexts): Promise<void> {
    const found = JSON.stringify(texts);
    if (found === JSON.stringify(this.#texts)) {
      this.#rejected = undefined;
      this.#problem = undefined;
      return;
    }
    let credentials: Credentials;
    try {
      credentials = credentialsOf(texts, this.#options.files);
      const problem = await this.#regression(credentials);
      if (problem !== undefined) throw new Error(problem);
    } catch (error) {
      this.#reject(found, (error as Error).message);
      return;
    }
    this.#texts = texts;
    this.#current = credentials;
    this.#rejected = undefined;
    this.#problem = undefined;
    for (const listener of this.#listeners) listener();
    this.#log.info(`loaded new certificates, valid until ${dayText(credentials.chain[0].life)}`);
  }

  /** Returns a problem with the new credentials, unless the current credentials have the same problem. */
  async #regression(next: Credentials): Promise<string | undefined> {
    const current = this.#current;
    const file = this.#options.files.certificate;
    const invalid = this.#invalidLink(next);
    if (invalid !== undefined && this.#invalidLink(current) === undefined) {
      return `${invalid.role === 'node' ? file : nameOf(invalid)} has expired or is not valid yet`;
    }
    const wrongName = this.#options.problemOf(next.bearer);
    if (wrongName !== undefined && this.#options.problemOf(current.bearer) === undefined)
      return `${file}: ${wrongName}`;
    if (!next.allowsServerAuth && current.allowsServerAuth) {
      return `${file} is not a server certificate: its extended key usage lacks serverAuth`;
    }
    if (!this.#options.hasPeers()) return undefined;
    const rejection = await this.#rejectionOf(next);
    return rejection !== undefined && (await this.#rejectionOf(current)) === undefined
      ? rejection
      : undefined;
  }

  #invalidLink({ chain }: Credentials): ChainLink | undefined {
    return chain.find(({ life }) => !isValidAt(life, this.#nowMs));
  }

  /** Returns the reason that a peer with the same CAs would reject the certificate, if any. */
  async #rejectionOf({ context }: Credentials): Promise<string | undefined> {
    const code = await mutualHandshakeError(context);
    if (code === undefined) return undefined;
    const { certificate, ca } = this.#options.files;
    const rejected = `nodes that trust ${ca} reject ${certificate}`;
    switch (certificateProblem(code)) {
      case 'wrong-use':
        return `${rejected}: its extended key usage, and that of its issuers, must allow both serverAuth and clientAuth`;
      case 'untrusted':
        return `${rejected}: append the intermediate certificates to it, or add its issuer to tls.ca`;
      default:
        return `${rejected}: ${code}`;
    }
  }

  /** Logs each new alarm once. The log matters because clients can't fetch the status or metrics once a certificate has expired. */
  async #checkCurrent(): Promise<void> {
    const current = this.#current;
    // Skip the test handshake for an expired certificate, which has its own alarm.
    const isInvalid = this.#invalidLink(current) !== undefined;
    if (this.#options.hasPeers() && !isInvalid && this.#accepted !== current) {
      const rejection = await this.#rejectionOf(current);
      if (current !== this.#current) return;
      this.#rejection = rejection;
      if (rejection === undefined) this.#accepted = current;
    } else this.#rejection = undefined;
    const alarms = this.#currentAlarms.map(({ summary }) => summary);
    for (const alarm of alarms) {
      if (!this.#loggedAlarms.includes(alarm)) this.#log[isInvalid ? 'error' : 'warn'](alarm);
    }
    this.#loggedAlarms = alarms;
  }

  /** Reports a problem only if it persists for two consecutive polls, because the files may be partially written. */
  #reject(found: string, problem: string): void {
    const isNew = this.#rejected !== found;
    this.#rejected = found;
    if (isNew || this.#problem === problem) return;
    this.#problem = problem;
    this.#log.error(`new certificates are not used, so the previous ones stay active: ${problem}`);
  }

  get #nowMs(): number {
    return this.#env.clock.wallMicros() / 1000;
  }
}

function nameOf({ role, subject }: ChainLink): string {
  if (role === 'node') return 'the certificate of this node';
  return `the ${role === 'authority' ? 'CA' : role} certificate ${JSON.stringify(subject)}`;
}

function lifeAlarm(what: string, life: Life, nowMs: number): Alarm | undefined {
  const subject = sentenceOf(what).slice(0, -1);
  if (life.notBeforeMs > nowMs) {
    return {
      summary: `${what} is not valid yet: compare the clocks`,
      problem: `${subject} is not valid yet.`,
      remedy: 'Check the clocks of this node and of the machine that issued the certificate.',
    };
  }
  const renewal = {
    remedy: 'Renew the certificate and replace its file. The node loads it without a restart.',
  };
  if (life.notAfterMs < nowMs) {
    return {
      summary: `${what} has expired: clients and peers will reject it`,
      problem: `${subject} has expired, so clients and other nodes will reject it.`,
      ...renewal,
    };
  }
  if (!isOverdue(life, nowMs)) return undefined;
  return {
    summary: `${what} expires on ${dayText(life)}: renew it`,
    problem: `${subject} expires on ${dayText(life)}.`,
    ...renewal,
  };
}

function dayText({ notAfterMs }: Life): string {
  return new Date(notAfterMs).toISOString().slice(0, 10);
}
