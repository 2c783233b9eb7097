import { firstMap } from '../../../../src/config/first-map.ts';
import { type NodeProgram, thisRelease } from '../../world/node-program.ts';

/** Returns a release that can read storage formats up to `newestFormat`. Like an earlier release, it starts without a founding. */
export function releaseWith(newestFormat: number): NodeProgram {
  return {
    ...thisRelease,
    startNode: (config, parts) =>
      thisRelease.startNode(config, { joined: firstMap(config), ...parts, newestFormat }),
  };
}
