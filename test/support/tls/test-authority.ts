/** A test CA that can issue both valid and invalid certificates. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Bearer } from '../../../src/tls/core/bearer.ts';
import type { CredentialFiles } from '../../../src/tls/credentials.ts';
import { createAuthority, issueCertificate, type KeyPair } from '../../../src/tls/issue-certificate.ts';

const dayMs = 24 * 60 * 60 * 1000;

export interface IssueTestOptions {
  readonly hosts?: readonly string[];
  /** In days from now. */
  readonly from?: number;
  readonly until?: number;
}

export class TestAuthority {
  readonly #pair: KeyPair;
  readonly #cluster: string;

  private constructor(pair: KeyPair, cluster: string) {
    this.#pair = pair;
    this.#cluster = cluster;
  }

  static async create(cluster = 'test'): Promise<TestAuthority> {
    return new TestAuthority(await createAuthority(cluster, validity(-1000, 1000)), cluster);
  }

  get certificate(): string {
    return this.#pair.certificate;
  }

  issue(
    kind: Bearer['kind'],
    name: string,
    { hosts = ['127.0.0.1', 'localhost'], from = -1, until = 365 }: IssueTestOptions = {},
  ): Promise<KeyPair> {
    const named = kind === 'node' ? hosts : [];
    return issueCertificate(this.#pair, { kind, name, cluster: this.#cluster }, named, validity(from, until));
  }
}

function validity(from: number, until: number): { notBefore: Date; notAfter: Date } {
  const now = Date.now();
  return { notBefore: new Date(now + from * dayMs), notAfter: new Date(now + until * dayMs) };
}

/** A node's TLS files in their own directory. */
export class TestCredentials {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'kindred-tls-'));
  readonly files: CredentialFiles = {
    certificate: join(this.folder, 'tls.crt'),
    key: join(this.folder, 'tls.key'),
    ca: join(this.folder, 'ca.crt'),
  };

  write({ certificate, key }: KeyPair, ca?: string): void {
    writeFileSync(this.files.key, key);
    writeFileSync(this.files.certificate, certificate);
    if (ca !== undefined) writeFileSync(this.files.ca as string, ca);
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
