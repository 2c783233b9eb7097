import type { Condition } from '../../../src/linearizable/core/key-request.ts';

/** The latest state of the key that a client has seen. */
export interface Seen {
  /** The number of the write that produced this state. */
  readonly write: number;
  readonly revision: number;
}

export interface ClientOperation {
  readonly client: Client;
  readonly kind: 'read' | 'put' | 'delete';
  /** The write's number, starting at 1, which also serves as its value. 0 for reads. */
  readonly write: number;
  readonly condition: Exclude<Condition['kind'], 'value'> | undefined;
  /** The state that a revision condition refers to. */
  readonly seen: Seen;
  /** Whether the write has a request ID, which lets the client retry it. */
  readonly hasId: boolean;
  /** The steps at which the operation started and its last attempt was sent. */
  readonly calledAt: number;
  sentAt: number;
  /** The number of attempts. The client accepts only the response to the last one. */
  attempt: number;
  isOpen: boolean;
  /** The attempts that are in transit or being served by a live process. */
  readonly underWay: Set<{ readonly isServed: () => boolean }>;
}

export type OperationResult =
  /** If `step` is set, the operation must have taken effect at exactly that step. */
  | { readonly kind: 'answered'; readonly isApplied: boolean; readonly state: Seen; readonly step?: number }
  | { readonly kind: 'forgotten' };

export interface Client {
  operation: ClientOperation | undefined;
  seen: Seen;
}
