import { expect, test } from 'vitest';
import { connectionProblem, noConnectionText } from '../src/connection-problem.ts';

const problem = (address: string, words: string): ReturnType<typeof connectionProblem> =>
  connectionProblem(address, `No connection established. Last error: ${words}. Resolution note: `, 0);

test.each([
  [
    'Error: write EPROTO 00:error:0A00010B:SSL routines:tls_validate_record_header:wrong version number:',
    /^the port uses plaintext/,
  ],
  ['Error: unable to verify the first certificate', /untrusted certificate authority/],
  ['Error: self-signed certificate in certificate chain', /untrusted certificate authority/],
  ['Error: certificate has expired', /has expired, .* \(the clock here says 1970-01-01T00:00:00Z\)$/],
  ['Error: certificate is not yet valid', /compare the clocks \(the clock here says/],
  [
    "Error: Hostname/IP does not match certificate's altnames: IP: 127.0.0.1 is not in the cert's list: 10.0.0.1",
    /is for another host: .* \(IP: 127\.0\.0\.1 is not in the cert's list: 10\.0\.0\.1\)$/,
  ],
  ['Error: unsuitable certificate purpose', /was issued for another purpose/],
])('explains a TLS misconfiguration: %s', (words, text) => {
  expect(problem('a:1', words)).toMatchObject({ text: expect.stringMatching(text), isMisconfigured: true });
});

test('explains other known causes', () => {
  const texts = ['Error: connect ECONNREFUSED 127.0.0.1:1', 'Error: socket hang up', 'null'].map(
    (words) => problem('a:1', words).text,
  );
  expect(texts).toEqual(['connection refused', 'socket hang up', undefined]);
  expect(connectionProblem('a:1', undefined, 0).text).toBeUndefined();
});

test('prefers the misconfigured endpoint when several fail', () => {
  const rejected = 'Error: connect ECONNREFUSED';
  const three = [
    problem('a:1', rejected),
    problem('b:1', 'Error: unsuitable certificate purpose'),
    problem('c:1', 'null'),
  ];
  expect(noConnectionText(three)).toMatch(
    /^no connection to b:1: the certificate .*; also unreachable: a:1, c:1$/,
  );
  expect(noConnectionText(three.slice(0, 1))).toBe('no connection to a:1: connection refused');
  expect(noConnectionText(three.slice(2))).toBe('no connection to c:1');
});
