/** A client port behind a TLS gate, with test certificates. */

import { systemEnv } from '../../../src/env/system-env.ts';
import { createLogger } from '../../../src/observe/log.ts';
import { Certificates } from '../../../src/tls/certificates.ts';
import { Gate, type GateOptions } from '../../../src/tls/gate.ts';
import type { KeyPair } from '../../../src/tls/issue-certificate.ts';
import { type ClientPort, type ClientPortOptions, startClientPort } from '../grpc/client-port.ts';
import { type TestAuthority, TestCredentials } from './test-authority.ts';

export interface SecureClientPort extends ClientPort {
  readonly gate: Gate;
  readonly credentials: TestCredentials;
  readonly certificates: Certificates;
  /** The reasons for rejected connections. */
  readonly rejected: readonly string[];
  /** The port's log, with one JSON object per line. */
  readonly log: readonly string[];
}

/** Starts a port that by default requires TLS but no client certificate. It presents `own` or a valid certificate. */
export async function startSecureClientPort(
  authority: TestAuthority,
  rules: Partial<GateOptions> = {},
  options: ClientPortOptions = {},
  own?: KeyPair,
): Promise<SecureClientPort> {
  const credentials = new TestCredentials();
  credentials.write(own ?? (await authority.issue('node', 'n1')), authority.certificate);
  const env = options.env ?? systemEnv();
  const lines: string[] = [];
  const log = createLogger(
    { level: 'warn', format: 'json' },
    { node: 'n1', target: { write: (line) => lines.push(line) } },
  );
  const certificates = new Certificates(
    { env, log },
    { files: credentials.files, reloadMs: 3_600_000, problemOf: () => undefined, hasPeers: () => false },
  );
  const rejected: string[] = [];
  const gate = new Gate(
    { env, log, certificates, rejected: (reason) => rejected.push(reason) },
    {
      tls: 'required',
      certificates: 'off',
      advice: { plainText: 'connect with TLS, and give --ca', noCertificate: 'give --cert' },
      protocol: 'h2',
      handshakesMax: 10,
      handshakeMsMax: 60_000,
      ...rules,
    },
  );
  const port = await startClientPort({ ...options, gate });
  return Object.assign(port, {
    gate,
    credentials,
    certificates,
    rejected,
    log: lines,
    stop: async () => {
      certificates.stop();
      await port.server.close();
      credentials.remove();
    },
  });
}
