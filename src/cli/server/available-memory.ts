/** Finds the memory that this process may use. Node.js reports only the limit of the process's own cgroup, not those of its ancestors. */

import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { type AvailableMemory, chooseBudget } from '../../config/memory-budget.ts';

/** Returns a file's text, or an empty string if the file is unavailable. */
type ReadFile = (path: string) => string;

export function availableMemory(nodes: number): AvailableMemory {
  const own = { machineBytes: totalmem(), containerBytes: process.constrainedMemory(), nodes };
  return withInheritedLimit(own, readKernelFile);
}

/** Applies the lowest limit of the process's cgroup and its ancestors, such as a systemd slice. */
export function withInheritedLimit(own: AvailableMemory, read: ReadFile): AvailableMemory {
  const containerBytes = Math.min(...cgroupLimits(read));
  if (containerBytes >= Math.min(own.containerBytes || Infinity, own.machineBytes)) return own;
  const inherited = { ...own, containerBytes };
  // The budget is a larger fraction of a cgroup limit than of the machine's memory, so applying a limit could
  // raise the budget. Don't allow that for an ancestor's limit, which other processes share.
  return chooseBudget(undefined, inherited).bytes > chooseBudget(undefined, own).bytes ? own : inherited;
}

function cgroupLimits(read: ReadFile): number[] {
  const cgroups = read('/proc/self/cgroup');
  const pathV1 = /^\d+:memory:(.+)$/m.exec(cgroups)?.[1];
  const pathV2 = /^0::(.+)$/m.exec(cgroups)?.[1];
  const limits = [
    // In cgroup v1, this statistic also covers the ancestors that a container can't see.
    ...foldersAlong('/sys/fs/cgroup/memory', pathV1).map(
      (folder) => /^hierarchical_memory_limit (\d+)$/m.exec(read(`${folder}/memory.stat`))?.[1],
    ),
    ...foldersAlong('/sys/fs/cgroup', pathV2).flatMap((folder) => [
      read(`${folder}/memory.max`),
      read(`${folder}/memory.high`),
    ]),
  ];
  // The filter drops missing files and "max", which means no limit.
  return limits.map(Number).filter((bytes) => bytes > 0);
}

/** Returns the folders of a cgroup and of all its ancestors. */
function foldersAlong(mount: string, path: string | undefined): string[] {
  const names = path?.split('/') ?? [];
  // A path with ".." is outside the cgroup namespace, so the mounted cgroups are not its ancestors.
  if (names.includes('..')) return [];
  return names.map((_, index) => mount + names.slice(0, index + 1).join('/'));
}

function readKernelFile(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // Only Linux has these files, and a sandbox can hide them. The node must start anyway.
    return '';
  }
}
