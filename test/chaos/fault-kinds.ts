/**
 * The list of all chaos faults. To add a fault, define it next to similar ones and list it here. Use only `world` for randomness
 * and time. To prove that the fault works, check its effect on throughput, and remove the defense that it tests.
 */

import type { RunDirectory } from '../campaign/run-directory.ts';
import type { RealCluster, RealNode } from '../support/clusters/real-cluster.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import { diskFaults } from './disk-faults.ts';
import type { DiskKind, NodeDisks } from './disks.ts';
import { linkFaults } from './link-faults.ts';
import type { Ability } from './machine.ts';
import type { ChaosNetwork, NetworkKind } from './network.ts';
import { networkFaults } from './network-faults.ts';
import { processFaults } from './process-faults.ts';

/** The environment in which a fault runs. */
export interface FaultWorld {
  readonly cluster: RealCluster;
  readonly network: ChaosNetwork;
  readonly disks: NodeDisks;
  readonly directory: RunDirectory;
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
  kill(node: RealNode): Promise<void>;
  /** Records that the node lost its unsynced writes. */
  lostUnsynced(node: RealNode): void;
}

export interface FaultKind {
  readonly name: string;
  /** The description for `--list`. */
  readonly describes: string;
  /** The network that the fault requires. By default, it uses namespaces if they are available. */
  readonly network?: NetworkKind;
  /** Only disk faults set this field. They depend on the engine, so they run with both. */
  readonly disk?: DiskKind;
  /** True if the fault kills one node at a time with `world.kill`, which measures availability. */
  readonly killsOne?: boolean;
  /** Requirements in addition to those of the network and the disk. */
  readonly needs?: readonly Ability[];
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
