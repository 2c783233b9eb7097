/**
 * Finds the memory that this process may use, and how much of it is free. Node.js reports only the limit of the process's own cgroup,
 * not those of its ancestors.
 */

import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { type AvailableMemory, chooseBudget, type MemoryBudget } from '../config/memory-budget.ts';

/** Returns a file's text, or an empty string if the file is unavailable. */
type ReadFile = (path: string) => string;

export function availableMemory(nodes: number): AvailableMemory {
  const own = { machineBytes: totalmem(), containerBytes: process.constrainedMemory(), nodes };
  return withInheritedLimit(own, readKernelFile);
}

/** Applies the lowest limit of the process's cgroup and its ancestors, such as a systemd slice. */
export function withInheritedLimit(own: AvailableMemory, read: ReadFile): AvailableMemory {
  const containerBytes = Math.min(...cgroupsOf(read).map((cgroup) => cgroup.limitBytes()));
  if (containerBytes >= Math.min(own.containerBytes || Infinity, own.machineBytes)) return own;
  const inherited = { ...own, containerBytes };
  // The budget is a larger fraction of a cgroup limit than of the machine's memory, so applying a limit could
  // raise the budget. Don't allow that for an ancestor's limit, which other processes share.
  return chooseBudget(undefined, inherited).bytes > chooseBudget(undefined, own).bytes ? own : inherited;
}

/**
 * Returns a function that reads the share of memory that is free, from 0 to 1. The page cache counts as free. Only Linux reports
 * that, so the share is always 1 on other systems.
 */
export function freeMemoryReader(
  source: MemoryBudget['source'],
  read: ReadFile = readKernelFile,
): () => number {
  const cgroups = cgroupsOf(read);
  // The budget comes from the lowest limit. A node that stays well within it shouldn't slow down because its host is full.
  const lowestBytes = Math.min(...cgroups.map((cgroup) => cgroup.limitBytes()));
  const limiting = cgroups.filter((cgroup) => lowestBytes < Infinity && cgroup.limitBytes() === lowestBytes);
  return () =>
    Math.min(
      source === 'machine' ? freeShareOfMachine(read) : 1,
      ...limiting.map((cgroup) => Math.max(0, 1 - cgroup.usedBytes() / cgroup.limitBytes())),
    );
}

function freeShareOfMachine(read: ReadFile): number {
  const text = read('/proc/meminfo');
  const [available, total] = [statistic(text, 'MemAvailable:'), statistic(text, 'MemTotal:')];
  return available === undefined || total === undefined ? 1 : available / total;
}

interface Cgroup {
  /** Returns infinity if the cgroup has no limit. */
  limitBytes(): number;
  /** Returns the memory that the kernel can't reclaim without swapping. */
  usedBytes(): number;
}

/** Returns the process's cgroup and its ancestors. */
function cgroupsOf(read: ReadFile): Cgroup[] {
  const cgroups = read('/proc/self/cgroup');
  const pathV1 = /^\d+:memory:(.+)$/m.exec(cgroups)?.[1];
  const pathV2 = /^0::(.+)$/m.exec(cgroups)?.[1];
  const sum = (folder: string, ...names: string[]): number => {
    const text = read(`${folder}/memory.stat`);
    return names.reduce((bytes, name) => bytes + (statistic(text, name) ?? 0), 0);
  };
  // The filter drops missing files, "max", and the huge number that means no limit in cgroup v1.
  const lowest = (...limits: number[]): number =>
    Math.min(...limits.filter((bytes) => bytes > 0 && bytes <= Number.MAX_SAFE_INTEGER));
  return [
    ...foldersAlong('/sys/fs/cgroup/memory', pathV1).map((folder) => ({
      // In cgroup v1, this statistic also covers the ancestors that a container can't see.
      limitBytes: () => lowest(sum(folder, 'hierarchical_memory_limit')),
      usedBytes: () => sum(folder, 'total_rss', 'total_shmem'),
    })),
    ...foldersAlong('/sys/fs/cgroup', pathV2).map((folder) => ({
      limitBytes: () => lowest(Number(read(`${folder}/memory.max`)), Number(read(`${folder}/memory.high`))),
      usedBytes: () => sum(folder, 'anon', 'shmem'),
    })),
  ];
}

/** Returns the number that follows `name` at the start of a line. */
function statistic(text: string, name: string): number | undefined {
  const digits = new RegExp(`^${name} +(\\d+)`, 'm').exec(text)?.[1];
  return digits === undefined ? undefined : Number(digits);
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
