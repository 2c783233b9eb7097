/**
 * The highest limits that any configuration allows. Exports and imports use them instead of the current limits, because stored data
 * may have been written before a limit was lowered, or in another cluster.
 */
export const storedLimits = {
  keyBytesMax: 1_024,
  valueBytesMax: 1_048_576,
  metadataBytesMax: 65_536,
  membersMax: 10_000,
  /** An import writes all fields of a linearizable key in one update. */
  changesMax: 10_000,
} as const;

/**
 * The `Operation.id` that marks a forwarded request as part of an export or import. It tells the key's leader
 * to use `storedLimits` too. Other forwarded requests have the ID 0. The number must not change.
 */
export const transferId = 1;

/** Adapts a node's `OperationDependencies` to export or import a linearizable key. */
export function forTransfer<Node extends { readonly limits: object }>(node: Node): Node {
  const limits = { ...node.limits, ...storedLimits };
  return { ...node, limits, membersMax: storedLimits.membersMax, isTransfer: true };
}
