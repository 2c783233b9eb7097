/** Decides what the supervisor of a host does when one of its nodes exits unexpectedly. */

import { SERVER_EXIT } from '../toolkit/exit-code.ts';

/** A `node` is one of `--nodes`. A `starting-shard` hasn't served clients since its machine started. */
export type Role = 'node' | 'starting-shard' | 'shard';

export type ExitAction =
  | { readonly kind: 'restart' }
  /** The other nodes continue without this one. */
  | { readonly kind: 'give-up'; readonly exitCode: number }
  | { readonly kind: 'stop-machine'; readonly exitCode: number };

const needsOperator: ReadonlySet<number> = new Set([
  SERVER_EXIT.usage,
  SERVER_EXIT.storage,
  SERVER_EXIT.portInUse,
]);

/** `exitCode` is undefined if a signal ended the process. */
export function afterExit(role: Role, exitCode: number | undefined): ExitAction {
  if (exitCode === undefined || !needsOperator.has(exitCode)) return { kind: 'restart' };
  switch (role) {
    case 'node':
      return { kind: 'give-up', exitCode };
    case 'starting-shard':
      // Whatever keeps a node from starting must also keep a machine from starting. Shards that are empty can't detect the problem.
      return { kind: 'stop-machine', exitCode };
    case 'shard':
      // The settings worked before, so a port is briefly in use, or a file such as a certificate is being replaced.
      return exitCode === SERVER_EXIT.storage ? { kind: 'give-up', exitCode } : { kind: 'restart' };
  }
}
