/** The result of a check step. `note` is printed on success, and `output` on failure. */
export type Outcome =
  | { readonly kind: 'passed'; readonly note?: string }
  | { readonly kind: 'failed'; readonly output: string };
