/** The range of keys that the page lists. */
export interface Scope {
  readonly bucket: string;
  readonly prefix: Uint8Array;
  readonly group: Uint8Array | undefined;
}

/** Returns the scope as a `KeyRange`, in which an empty group selects the keys without a group. */
export function rangeOf(scope: Scope): Scope & { readonly group: Uint8Array } {
  return { ...scope, group: scope.group ?? new Uint8Array() };
}
