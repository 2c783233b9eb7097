/**
 * The only place that reads the text of Kindred's own messages. The phrases only choose what a command or the console prints. Don't add
 * to them: give a new message a field instead. The previous release matches them too, so a message must keep its phrase.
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
