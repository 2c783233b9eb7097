/** The code that a simulated process runs: this checkout or an earlier release. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseConfig } from '../../../src/config/parse-config.ts';
import { knobs } from '../../../src/config/schema.ts';
import { encodeMap } from '../../../src/core/cluster-map/cluster-map.ts';
import { Node } from '../../../src/node/node.ts';
import { checkoutOfRelease, previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { clientPortOpener } from './client-port.ts';

export interface NodeProgram {
  readonly name: string;
  /** True for a release that can't be a peer of this one. It only creates the stores that a run starts from. */
  readonly isFounderOnly?: boolean;
  readonly startNode: typeof Node.start;
  readonly clientPortOpener: typeof clientPortOpener;
  readonly parseConfig: typeof parseConfig;
  /** The tuning settings that this release accepts. */
  readonly knobs: ReadonlySet<string>;
}

/** Selects the program for each start of a node. `life` counts from 1. */
export type ProgramOf = (node: string, life: number) => NodeProgram;

export const thisRelease: NodeProgram = {
  name: 'this release',
  startNode: (config, overrides) => Node.start(config, overrides),
  clientPortOpener,
  parseConfig,
  knobs: new Set(knobs().map(({ path }) => path)),
};

/** Indexed by commit. */
const loaded = new Map<string, Promise<NodeProgram>>();

/** Loads a released commit from the git history. Rejects if the history doesn't have the commit. */
export function releasedProgram(commit: string): Promise<NodeProgram> {
  const program = loaded.get(commit) ?? load(commit);
  loaded.set(commit, program);
  return program;
}

async function load(commit: string): Promise<NodeProgram> {
  const checkout = await checkoutOfRelease(commit);
  const isInFolder = existsSync(join(checkout, 'src/node/node.ts'));
  // The releases' types differ only in ways that don't affect the simulation.
  const module = async (path: string): Promise<Record<string, never>> =>
    (await import(pathToFileURL(join(checkout, path)).href)) as Record<string, never>;
  const [node, port, config, schema, engine, network] = await Promise.all([
    module(isInFolder ? 'src/node/node.ts' : 'src/node.ts'),
    module('test/simulation/world/client-port.ts'),
    module('src/config/parse-config.ts'),
    module('src/config/schema.ts'),
    module('src/storage/engine.ts'),
    module('src/env/network.ts'),
  ]);
  matchErrorsByName(engine['EngineError'] as unknown as ErrorClass);
  matchErrorsByName(network['NetworkError'] as unknown as ErrorClass);
  const released = node['Node'] as unknown as typeof Node;
  return {
    name: `the release at ${commit.slice(0, 8)}`,
    isFounderOnly: commit !== releaseCommits[previousRelease],
    startNode: (given, overrides) => released.start(given, withEncodedMap(overrides)),
    clientPortOpener: port['clientPortOpener'] as unknown as typeof clientPortOpener,
    parseConfig: config['parseConfig'] as unknown as typeof parseConfig,
    knobs: new Set((schema['knobs'] as unknown as typeof knobs)().map(({ path }) => path)),
  };
}

/** A release expects the phase of a change under the name that encoded maps use. */
function withEncodedMap(overrides: Parameters<typeof Node.start>[1]): typeof overrides {
  if (overrides?.joined === undefined) return overrides;
  return { ...overrides, joined: JSON.parse(encodeMap(overrides.joined)) };
}

type ErrorClass = abstract new (...args: never) => Error;

/** Makes the release recognize errors from the simulated disk and network, which use this checkout's classes. */
function matchErrorsByName(errorClass: ErrorClass): void {
  const { name } = errorClass;
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value: (error: unknown) => error instanceof Error && error.name === name,
  });
}
