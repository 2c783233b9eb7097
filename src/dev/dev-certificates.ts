/** The certificates of `kindred dev --secure`. They are stored in the cluster's directory and reissued at each start. */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { shellWord } from '../core/shell-words.ts';
import { authorityName, initAuthority, issueInto, pairPaths } from '../toolkit/certificate-folder.ts';

export const devClusterId = 'dev';
/** The name in the client certificate that the example commands use. */
export const clientName = 'you';
const authorityDays = 3650;
const days = 365;

export class DevCertificates {
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Creates the certificate authority if necessary, and issues the client certificate. */
  static async make(dataFolder: string): Promise<DevCertificates> {
    const folder = join(dataFolder, 'certs');
    if (!existsSync(pairPaths(folder, authorityName).certificate)) {
      await initAuthority(folder, devClusterId, { days: authorityDays, force: true });
    }
    await issueInto(folder, { kind: 'client', name: clientName }, [], { days, force: true });
    return new DevCertificates(folder);
  }

  async issue(id: string): Promise<void> {
    await issueInto(this.#folder, { kind: 'node', name: id }, [], { days, force: true });
  }

  /** Returns a node's TLS settings in the format of `--set`. */
  settingsOf(id: string): readonly string[] {
    const { certificate, key } = pairPaths(this.#folder, id);
    return [
      `tls.certificate=${certificate}`,
      `tls.key=${key}`,
      `tls.ca=${this.#authority}`,
      'tls.client_certificates=required',
    ];
  }

  /** The environment variables that make a command use the client certificate. */
  get clientEnvironment(): Readonly<Record<string, string>> {
    const { certificate, key } = pairPaths(this.#folder, clientName);
    return { KINDRED_CA: this.#authority, KINDRED_CERT: certificate, KINDRED_KEY: key };
  }

  /** Writes a clusters file for the CLI, and returns an `export` command that points KINDRED_CLUSTERS to the file. */
  exportLine(endpoints: readonly string[]): string {
    const { certificate: cert, key } = pairPaths('.', clientName);
    const { certificate: ca } = pairPaths('.', authorityName);
    const path = join(this.#folder, 'clusters.yaml');
    writeFileSync(
      path,
      stringify({ default: devClusterId, clusters: { [devClusterId]: { endpoints, ca, cert, key } } }),
    );
    return `export KINDRED_CLUSTERS=${shellWord(path)}`;
  }

  /** Returns the TLS flags of grpcurl, which start with one dash, or those of curl, which start with two. */
  toolFlags(dashes: '-' | '--'): string {
    const { certificate, key } = pairPaths(this.#folder, clientName);
    return `${dashes}cacert ${shellWord(this.#authority)} ${dashes}cert ${shellWord(certificate)} ${dashes}key ${shellWord(key)}`;
  }

  get #authority(): string {
    return pairPaths(this.#folder, authorityName).certificate;
  }
}
