/** Certificates for a secured test bed. Like the CLI, clients under test read `KINDRED_CA`, `KINDRED_CERT` and `KINDRED_KEY`. */

import { readFileSync } from 'node:fs';
import { ServerCredentials } from '@grpc/grpc-js';
import { ChannelCredentials } from 'nice-grpc';
import { initAuthority, issueInto, pairPaths } from '../../src/toolkit/certificate-folder.ts';

export type TesteeEnvironment = Readonly<
  Record<'KINDRED_CA' | 'KINDRED_CERT' | 'KINDRED_KEY', string | undefined>
>;

/** The environment for plaintext clients. It overrides any values that this process inherited. */
export const plainEnvironment: TesteeEnvironment = {
  KINDRED_CA: undefined,
  KINDRED_CERT: undefined,
  KINDRED_KEY: undefined,
};

const names = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'scripted'];
/** The identity of the clients under test. */
export const clientName = 'testee';
/** The identity of the test bed, which inspects nodes and changes the membership. */
export const bedName = 'bed';
const options = { days: 2, force: false };

export class BedCertificates {
  readonly #folder: string;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async make(folder: string): Promise<BedCertificates> {
    await initAuthority(folder, 'test', options);
    for (const name of names) await issueInto(folder, { kind: 'node', name }, [], options);
    for (const name of [clientName, bedName]) await issueInto(folder, { kind: 'client', name }, [], options);
    return new BedCertificates(folder);
  }

  get environment(): TesteeEnvironment {
    const { certificate, key } = pairPaths(this.#folder, clientName);
    return {
      KINDRED_CA: pairPaths(this.#folder, 'ca').certificate,
      KINDRED_CERT: certificate,
      KINDRED_KEY: key,
    };
  }

  /** Returns the TLS flags for a node. */
  flagsOf(id: string): readonly string[] {
    const { certificate, key } = pairPaths(this.#folder, id);
    const { certificate: ca } = pairPaths(this.#folder, 'ca');
    const settings = { certificate, key, ca, client_certificates: 'required' };
    return Object.entries(settings).flatMap(([name, value]) => ['--set', `tls.${name}=${value}`]);
  }

  /** The credentials of the test bed's own clients. */
  get clientCredentials(): ChannelCredentials {
    const { certificate, key } = this.#read(bedName);
    return ChannelCredentials.createSsl(this.#read('ca').certificate, key, certificate);
  }

  get serverCredentials(): ServerCredentials {
    const { certificate, key } = this.#read('scripted');
    const pairs = [{ cert_chain: certificate, private_key: key }];
    return ServerCredentials.createSsl(this.#read('ca').certificate, pairs, true);
  }

  #read(name: string): { readonly certificate: Buffer; readonly key: Buffer } {
    const { certificate, key } = pairPaths(this.#folder, name);
    return { certificate: readFileSync(certificate), key: readFileSync(key) };
  }
}
