/** A problem that needs an operator's attention. docs/reference/monitoring.md explains each one. */
export interface Alarm {
  /** One line for `kindred status` and the log. Operators search for this text, so keep it stable. */
  readonly summary: string;
  /** What is wrong, in complete sentences. */
  readonly problem: string;
  /** What to do about it, in complete sentences. */
  readonly remedy: string;
  /** The other member that the problem concerns, if any. */
  readonly peer?: string;
}

/** Turns a lowercase message into a sentence. */
export function sentenceOf(message: string): string {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}${message.endsWith('.') ? '' : '.'}`;
}
