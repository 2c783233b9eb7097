import { systemEnv } from '../../../src/env/system-env.ts';
import { silentLogger } from '../../../src/observe/log.ts';
import type { PeerSockets } from '../../../src/peer-link/peer-sockets.ts';
import { secureSockets } from '../../../src/peer-link/secure-sockets.ts';
import { Certificates } from '../../../src/tls/certificates.ts';
import { nodeNameProblem } from '../../../src/tls/core/node-name.ts';
import { Gate } from '../../../src/tls/gate.ts';
import type { KeyPair } from '../../../src/tls/issue-certificate.ts';
import { TestAuthority, TestCredentials } from './test-authority.ts';

export interface SecureTestSocketsOptions {
  /** Defaults to a new CA. */
  readonly authority?: TestAuthority;
  /** The certificate that this side presents. Defaults to a valid one for n1. */
  readonly own?: KeyPair;
  /** The expected peer. Defaults to any node. */
  readonly dials?: string;
  readonly cluster?: string;
  /** See `tls.node_name`. */
  readonly template?: string;
  /** See `tls.peers`. */
  readonly peers?: 'optional' | 'preferred' | 'required';
}

export async function secureTestSockets({
  authority,
  own,
  dials,
  cluster = 'test',
  template = 'kindred://{cluster}/node/{id}',
  peers = 'required',
}: SecureTestSocketsOptions = {}): Promise<{ readonly sockets: PeerSockets; readonly close: () => void }> {
  const trusted = authority ?? (await TestAuthority.create());
  const credentials = new TestCredentials();
  credentials.write(own ?? (await trusted.issue('node', 'n1')), trusted.certificate);
  const env = systemEnv();
  const log = silentLogger();
  const certificates = new Certificates(
    { env, log },
    { files: credentials.files, reloadMs: 3_600_000, problemOf: () => undefined, hasPeers: () => false },
  );
  const names = { template, cluster };
  const gate = new Gate(
    { env, log, certificates, rejected: () => {} },
    {
      tls: peers === 'required' ? 'required' : 'optional',
      certificates: 'required',
      problemOf: (caller) => nodeNameProblem(caller, undefined, names),
      advice: { plainText: 'set tls.peers', noCertificate: 'set tls.certificate' },
      protocol: 'h2',
      handshakesMax: 100,
      handshakeMsMax: 60_000,
    },
  );
  return {
    sockets: secureSockets(
      { certificates, gate, nodeAt: () => dials },
      { names, connectsSecurely: peers !== 'optional' },
    ),
    close() {
      certificates.stop();
      credentials.remove();
    },
  };
}
