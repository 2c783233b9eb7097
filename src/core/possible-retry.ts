/**
 * Returns true if a write with a request ID may follow another attempt. Unless `mark` says which it is, only a start deadline shows that it
 * is a first attempt, because a caller who sets one also marks its retries.
 */
export function mayBeRetry(mark: boolean | undefined, startByMicros: number | undefined): boolean {
  return mark ?? startByMicros === undefined;
}
