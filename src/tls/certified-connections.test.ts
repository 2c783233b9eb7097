import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type ClientHttp2Session, connect } from 'node:http2';
import { expect, onTestFinished, test } from 'vitest';
import { withLateTimers } from '../../test/support/fakes/late-timers.ts';
import { startSecureClientPort } from '../../test/support/tls/secure-client-port.ts';
import { TestAuthority } from '../../test/support/tls/test-authority.ts';
import { chainCertificate } from '../../test/support/tls/test-chain.ts';
import type { KeyPair } from './issue-certificate.ts';

const dayMicros = 86_400e6;

function ping(session: ClientHttp2Session): Promise<void> {
  return new Promise((resolve, reject) => session.ping((error) => (error ? reject(error) : resolve())));
}

test.for(['own', 'node'] as const)(
  'a connection ends when its certificate expires or its CA is removed (%s)',
  async (http2) => {
    const [authority, old] = [await TestAuthority.create(), await TestAuthority.create('old')];
    const root = await chainCertificate('root');
    const issuer = await chainCertificate('issuer', { issuer: root });
    const leaf = await chainCertificate('app', { issuer, usages: ['clientAuth'] });
    const { env } = withLateTimers();
    let days = 0;
    const clock = {
      monotonicMs: () => env.clock.monotonicMs(),
      wallMicros: () => env.clock.wallMicros() + days * dayMicros,
    };
    const port = await startSecureClientPort(
      authority,
      { certificates: 'required' },
      { env: { ...env, clock }, http2 },
    );
    onTestFinished(() => port.stop());
    const trust = (...cas: { readonly certificate: string }[]): Promise<void> => {
      writeFileSync(
        port.credentials.files.ca as string,
        cas.map(({ certificate }) => certificate).join('\n'),
      );
      return port.certificates.look();
    };
    const open = async ({ certificate: cert, key }: KeyPair): Promise<ClientHttp2Session> => {
      const session = connect(`https://${port.address}`, { ca: authority.certificate, cert, key });
      onTestFinished(() => session.destroy());
      // The client sees the end of its connection either as a reset or as a close.
      session.on('error', () => session.destroy());
      await once(session, 'remoteSettings');
      return session;
    };
    const closing = (session: ClientHttp2Session): Promise<void> =>
      new Promise((resolve) => session.once('close', resolve));

    await trust(authority, old, root);
    const lasting = await open(await authority.issue('client', 'lasting'));
    const brief = await open(await authority.issue('client', 'brief', { until: 1 }));
    const revoked = await open(await old.issue('client', 'revoked'));
    const chained = await open({ key: leaf.key, certificate: leaf.certificate + issuer.certificate });

    await Promise.all([closing(revoked), trust(authority, root)]);
    await Promise.all([lasting, brief, chained].map(ping));
    days = 2;
    await Promise.all([closing(brief), port.certificates.look()]);
    await Promise.all([lasting, chained].map(ping));
    await Promise.all([closing(chained), trust(authority)]);
    await ping(lasting);
    expect(port.log.join('')).toMatch(/its CA is no longer in tls.ca.*its certificate has expired/s);
  },
);
