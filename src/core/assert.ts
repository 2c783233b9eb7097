/** Throws if `condition` is false. Use it only for programming errors, not for operational ones such as a full disk. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(`assertion failed: ${message}`);
}
