/** The range of keys that the page lists. */
export interface Scope {
  readonly bucket: string;
  readonly prefix: Uint8Array;
  readonly group: Uint8Array | undefined;
}
