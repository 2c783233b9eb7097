/**
 * The list of all chaos faults. To add a fault, define it next to similar ones and list it here. Use only `world` for randomness
 * and time. To prove that the fault works, check its effect on throughput, and remove the defense that it tests.
 */

import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { ChaosCluster } from './chaos-cluster.ts';
import { diskFaults } from './disk-faults.ts';
import type { DiskKind } from './disks.ts';
import { linkFaults } from './link-faults.ts';
import type { Ability } from './machine.ts';
import { networkFaults } from './network-faults.ts';
import { processFaults } from './process-faults.ts';

/** The environment in which a fault runs. */
export interface FaultWorld {
  readonly cluster: ChaosCluster;
  readonly random: SeededRandom;
  /** How long the fault lasts. */
  readonly faultMs: number;
  /** Resolves after `ms` or when the fault is over, whichever comes first. */
  sleep(ms: number): Promise<void>;
  /** Returns true once `faultMs` has elapsed. */
  over(): boolean;
  /** Prints a progress message. */
  notify(sentence: string): void;
  /** Reports a violation that clients can't observe. */
  wrong(sentence: string): void;
  /** Kills one node with SIGKILL while the others are up, and measures how long its keys are unwritable. */
  kill(node: number): Promise<void>;
  /** Records that the node lost its unsynced writes. */
  lostUnsynced(node: number): void;
}

export interface FaultKind {
  readonly name: string;
  /** The description for `--list`. */
  readonly describes: string;
  /** True for disk faults, which depend on the engine and run with both. */
  readonly eachEngine: boolean;
  /** `either` uses namespaces if they are available. */
  readonly network: 'namespaces' | 'proxies' | 'either';
  readonly disk: DiskKind;
  /** True if the fault kills one node at a time with `world.kill`, which measures availability. */
  readonly killsOne?: boolean;
  /** Requirements in addition to those of the network and the disk. */
  readonly needs: readonly Ability[];
  /**
   * Injects the fault for about `faultMs`, and returns a function that ends it. Recovery time is measured from the call to that
   * function, so it includes restarting processes.
   */
  inject(world: FaultWorld): Promise<() => Promise<void>>;
}

export const FAULT_KINDS: readonly FaultKind[] = [
  ...processFaults,
  ...networkFaults,
  ...linkFaults,
  ...diskFaults,
];
