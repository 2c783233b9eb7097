/** The range of keys that the page lists. Without a group or a prefix, it is the whole bucket, including its groups. */
export interface Scope {
  readonly bucket: string;
  readonly prefix: Uint8Array;
  readonly group: Uint8Array | undefined;
}

/** Returns the scope as a `KeyRange`, in which an empty group selects the keys without a group. */
export function rangeOf({
  bucket,
  prefix,
  group,
}: Scope): Pick<Scope, 'bucket' | 'prefix'> & { group?: Uint8Array } {
  if (group === undefined && prefix.length === 0) return { bucket, prefix };
  return { bucket, prefix, group: group ?? new Uint8Array() };
}
