import { certificateProblem, problemText } from './core/certificate-problem.ts';

/** Explains why an outgoing TLS connection failed. Returns undefined if the error isn't related to TLS. */
export function tlsFailureText(error: NodeJS.ErrnoException, wallMs: number): string | undefined {
  const { code, message } = error;
  if (code === undefined) return undefined;
  // Detect a response that isn't TLS. Check the message too, because during a write the error code is just EPROTO.
  if (/wrong.version.number|packet.length.too.long|http.request$/i.test(`${message} ${code}`)) {
    return 'the port uses plaintext instead of TLS';
  }
  const problem = certificateProblem(code);
  if (problem === undefined) return undefined;
  return `the certificate of the node ${problemText(problem, code, undefined, wallMs)}`;
}
