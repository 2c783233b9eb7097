/** The certificates of `kindred dev --secure`. They lie in the folder of the cluster, and are made anew at each start. */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { authorityName, initAuthority, issueInto, pairPaths } from '../certificate-folder.ts';
import { shellWord } from '../output/suggested-command.ts';

/** `cluster.id` of every development cluster. */
export const devClusterId = 'dev';
/** The client whose certificate the printed commands show. */
export const clientName = 'you';
const authorityDays = 3650;
const days = 365;

export class DevCertificates {
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** Makes certificates for the authority and for a client. */
  static async make(dataFolder: string): Promise<DevCertificates> {
    const folder = join(dataFolder, 'certs');
    if (!existsSync(pairPaths(folder, authorityName).certificate)) {
      await initAuthority(folder, devClusterId, { days: authorityDays, force: true });
    }
    await issueInto(folder, { kind: 'client', name: clientName }, [], { days, force: true });
    return new DevCertificates(folder);
  }

  /** Makes the certificate of a node. */
  async issue(id: string): Promise<void> {
    await issueInto(this.#folder, { kind: 'node', name: id }, [], { days, force: true });
  }

  /** What the node is started with, as `--set` takes it. */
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

  /** Writes a file with which commands find the cluster, and returns the line that makes them read it. */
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

  /** The flags of grpcurl. */
  get grpcurlFlags(): string {
    const { certificate, key } = pairPaths(this.#folder, clientName);
    return `-cacert ${shellWord(this.#authority)} -cert ${shellWord(certificate)} -key ${shellWord(key)}`;
  }

  get #authority(): string {
    return pairPaths(this.#folder, authorityName).certificate;
  }
}
