/** Turns the raw Node and OpenSSL errors that gRPC reports into readable explanations of connection failures. */

/** An endpoint that could not be reached. */
export interface ConnectionProblem {
  readonly address: string;
  /** Undefined if gRPC gave no reason. */
  readonly text: string | undefined;
  /** True if the problem persists until an operator changes a certificate, a clock or a setting. */
  readonly isMisconfigured: boolean;
}

const certificate = 'the certificate of the node';

/** Known TLS errors. A pattern's first capture group holds any additional detail from the library. */
const tlsErrors: readonly (readonly [RegExp, string])[] = [
  [
    /wrong version number|packet length too long|http request/,
    'the port uses plaintext instead of TLS: use kindred:// without TLS settings, or enable TLS on the node',
  ],
  [
    /self.signed certificate|unable to (?:get (?:local )?issuer certificate|verify the first certificate)|certificate signature failure/,
    `${certificate} is signed by an untrusted certificate authority: set ca to the cluster's CA certificate`,
  ],
  [/certificate has expired/, `${certificate} has expired, or its CA has expired`],
  [
    /certificate is not yet valid/,
    `${certificate} is not valid yet, or its CA is not valid yet: compare the clocks`,
  ],
  [
    /does not match certificate's altnames: (.*)/,
    `${certificate} is for another host: connect to a host that the certificate lists`,
  ],
  [
    /unsuitable certificate purpose/,
    `${certificate} was issued for another purpose, such as client authentication`,
  ],
];

const others: readonly (readonly [RegExp, string])[] = [
  [
    /^Protocol error/,
    "the port does not speak gRPC: if this is a node's HTTP port, use its client port (7400 by default) instead",
  ],
  [/\bECONNREFUSED\b/, 'connection refused'],
  [/\bENOTFOUND\b|\bEAI_AGAIN\b|^Name resolution failed/, 'the host name cannot be resolved'],
];

/** Explains a connection failure. `details` comes from the failed call, and `wallMs` is the local wall-clock time. */
export function connectionProblem(
  address: string,
  details: string | undefined,
  wallMs: number,
): ConnectionProblem {
  const words = details
    ?.replace(/\.?\s*Resolution note:.*$/s, '')
    .replace(/^No connection established\. Last error: (?:Error: )?/, '');
  if (words === undefined || /^(?:null|undefined)?$/.test(words)) {
    return { address, text: undefined, isMisconfigured: false };
  }
  for (const [pattern, meaning] of tlsErrors) {
    const found = pattern.exec(words);
    if (found === null) continue;
    const isOfTime = /expired|not valid yet/.test(meaning);
    const more = isOfTime ? `the clock here says ${new Date(wallMs).toISOString().slice(0, 19)}Z` : found[1];
    return { address, text: more === undefined ? meaning : `${meaning} (${more})`, isMisconfigured: true };
  }
  const known = others.find(([pattern]) => pattern.test(words));
  return { address, text: known?.[1] ?? words, isMisconfigured: false };
}

/** Builds one error message that lists all unreachable endpoints and gives the most informative cause. */
export function noConnectionText(problems: readonly ConnectionProblem[]): string {
  const best =
    problems.find(({ isMisconfigured }) => isMisconfigured) ??
    problems.find(({ text }) => text !== undefined);
  const addresses = (of: readonly ConnectionProblem[]): string => of.map(({ address }) => address).join(', ');
  if (best === undefined) return `no connection to ${addresses(problems)}`;
  const rest = problems.filter((problem) => problem !== best);
  return `no connection to ${best.address}: ${best.text}${rest.length === 0 ? '' : `; also unreachable: ${addresses(rest)}`}`;
}
