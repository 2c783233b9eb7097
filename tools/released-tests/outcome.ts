export type Outcome = {
  readonly test: string;
  /** The client that ran a conformance case. */
  readonly client?: string;
} & ({ readonly kind: 'passed' | 'not-run' } | { readonly kind: 'failed'; readonly failure: string });
