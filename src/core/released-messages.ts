/**
 * The only place that reads the text of Kindred's own messages. Don't add to it: give a new message a field instead. Released nodes and
 * commands match these phrases too, so a message must keep its phrase for as long as those releases are supported.
 *
 * Two programs can't import this file, and match one phrase each: the Helm controller ("NODE was removed from"), and the Python client
 * ("linearizable bucket", in the rejection of a level).
 */

/** The values of `ErrorDetail.remedy`. */
export type Remedy =
  | 'wait'
  | 'wait-for-quota'
  | 'use-weaker-level'
  | 'use-other-region'
  | 'use-other-node'
  | 'use-linearizable-bucket'
  | 'read-again'
  | 'resolve-siblings';

const phrases = {
  // Since release 0.7.0, `ErrorDetail.remedy` and `ReplicaError.disk_full` replace these.
  'use-weaker-level': /weaker level/ as RegExp,
  'use-other-region': /^(?!.*in every region)/s as RegExp,
  'use-other-node': /another node/ as RegExp,
  'use-linearizable-bucket': /conflict_policy/ as RegExp,
  'read-again': /since the context/ as RegExp,
  'disk-full': /^disk-full$/ as RegExp,
  // A retry helps only in release 0.5.0.
  'unknown-plan': /does not know plan/ as RegExp,
  // These have no field, and only choose what a command or the console prints.
  'peer-port': /peer port/ as RegExp,
  'tls-only': /takes TLS only/ as RegExp,
  'malformed-token': /"authorization" header/ as RegExp,
  'call-not-sent': /not-sent/ as RegExp,
  'call-timed-out': /timed-out/ as RegExp,
  'call-lost': /\blost\b/ as RegExp,
  'waits-for-copy': /: copying$/ as RegExp,
  'waits-for-connection': /cannot be reached$/ as RegExp,
  'skipped-peers': /not compared with (.+)$/ as RegExp,
  'down-peer': /^(\S+) is (?:suspect|failed):/ as RegExp,
} as const;

type Phrase = keyof typeof phrases;

export function hasPhrase(message: string, phrase: Phrase): boolean {
  return phrases[phrase].test(message);
}

/** Returns the nodes that the phrase names, or undefined if the message lacks the phrase. */
export function namedIn(message: string, phrase: 'skipped-peers' | 'down-peer'): string | undefined {
  return phrases[phrase].exec(message)?.[1];
}

export function hasRemedy(
  {
    message,
    detail,
  }: { readonly message: string; readonly detail: { readonly remedy?: string | undefined } | undefined },
  remedy: Remedy & Phrase,
): boolean {
  return detail?.remedy === undefined ? hasPhrase(message, remedy) : detail.remedy === remedy;
}

/** Returns true if a replica's storage has failed only because its disk is full. */
export function isDiskFull(error: {
  readonly message: string;
  readonly diskFull?: boolean | undefined;
}): boolean {
  return error.diskFull ?? hasPhrase(error.message, 'disk-full');
}
