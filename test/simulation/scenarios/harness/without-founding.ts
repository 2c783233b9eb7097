import { firstMap } from '../../../../src/config/first-map.ts';
import { type NodeProgram, thisRelease } from '../../world/node-program.ts';

/** Starts an empty store under the map of its configuration. Like some migrated stores, it has neither a UID nor voters. */
export const withoutFounding: NodeProgram = {
  ...thisRelease,
  startNode: (config, parts) => thisRelease.startNode(config, { joined: firstMap(config), ...parts }),
};
