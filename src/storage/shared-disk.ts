/**
 * Divides a disk among the stores on it. The shards of a machine hold equal parts of its data and get the same deletes, so they tend to
 * compact at the same time. Each one therefore plans with an equal share of the free space, which needs no agreement between them.
 */

import { stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { type Config, ownMember } from '../config/config.ts';
import { shardId } from '../core/layout/machines.ts';
import { measureSpace, type Space } from './data-directory/disk-space.ts';

/** Returns the number of stores on this node's file system, including its own. Operators may mount a volume for each store. */
export async function countDiskStores(
  config: Config,
  deviceOf: (path: string) => Promise<number> = findDevice,
): Promise<number> {
  const { machine, shards = 1 } = ownMember(config);
  const { nodesOnHost = 1, storage } = config;
  if (shards === 1 && nodesOnHost === 1) return 1;
  const [device, parent] = [await deviceOf(storage.path), dirname(storage.path)];
  if (machine === undefined) return device === (await deviceOf(parent)) ? nodesOnHost : 1;
  const paths = Array.from({ length: shards }, (_, index) => join(parent, shardId(machine, index)));
  const devices = await Promise.all(paths.map((path) => deviceOf(path)));
  return Math.max(1, devices.filter((each) => each === device).length);
}

/** Like `measureSpace`, but returns one store's share. */
export async function measureShare(path: string, diskStores = 1): Promise<Space | undefined> {
  const space = await measureSpace(path);
  return space && { free: space.free / diskStores, size: space.size / diskStores };
}

/** A directory that doesn't exist yet will be created on its parent's file system. Opening the store reports any other error. */
async function findDevice(path: string): Promise<number> {
  try {
    return (await stat(path)).dev;
  } catch {
    return dirname(path) === path ? 0 : await findDevice(dirname(path));
  }
}
