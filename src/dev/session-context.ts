import type { Config } from '../config/config.ts';
import type { Supervisor } from '../supervisor/supervisor.ts';
import type { DataFolder } from './data-folder.ts';
import type { DevCertificates } from './dev-certificates.ts';
import type { DevRegions } from './dev-regions.ts';
import type { NetworkCuts } from './network-cuts.ts';
import type { DevFlags } from './node-flags.ts';
import type { Timeline } from './playground/timeline.ts';
import type { PromptClient } from './prompt-client.ts';

/** The objects that the prompt, the Playground and the console server of a `kindred dev` session share. */
export interface SessionContext {
  readonly flags: DevFlags;
  /** The settings that all nodes share. */
  readonly config: Config;
  readonly folder: DataFolder;
  readonly certificates: DevCertificates | undefined;
  readonly cluster: Supervisor;
  readonly regions: DevRegions;
  readonly cuts: NetworkCuts;
  readonly client: PromptClient;
  readonly timeline: Timeline;
  /** Resolves when the nodes are ready for commands. */
  readonly ready: Promise<void>;
  readonly giveUp: AbortSignal;
  /** Registers a node with `cluster` and starts it. */
  readonly startNode: (id: string) => Promise<void>;
  /** Returns true for a node that `cluster` doesn't list, but that can be started. */
  readonly isStartable: (id: string) => boolean;
  readonly say: (text: string) => void;
}
