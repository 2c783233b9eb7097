import { expect, test } from 'vitest';
import { freeMemoryReader, withInheritedLimit } from './available-memory.ts';

const mib = 2 ** 20;
const limit = (sizeMib: number): string => `${sizeMib * mib}\n`;
const stat = `cache 4096\nhierarchical_memory_limit ${limit(256)}`;

test.each<
  [name: string, cgroups: string, files: Record<string, string>, ownMib: number, expectedMib: number]
>([
  ['no cgroups', '', {}, 0, 0],
  ['no limit', '0::/a/b', { 'a/memory.max': 'max\n' }, 0, 0],
  ["a parent's limit", '0::/a/b', { 'a/memory.max': limit(256), 'a/b/memory.max': 'max\n' }, 0, 256],
  ['several limits', '0::/a/b/c', { 'a/memory.high': limit(256), 'a/b/memory.max': limit(512) }, 1024, 256],
  ['a lower limit of its own', '0::/a/b', { 'a/memory.max': limit(512) }, 256, 256],
  ['a limit on the root of the namespace', '0::/a', { 'memory.max': limit(256) }, 0, 256],
  ['a cgroup outside the namespace', '0::/../a', { 'memory.max': limit(256) }, 0, 0],
  ["a parent's limit that would raise the budget", '0::/a/b', { 'a/memory.max': limit(8000) }, 0, 0],
  ['cgroup v1', '4:memory:/a/b\n0::/', { 'memory/a/b/memory.stat': stat }, 2 ** 44, 256],
  ['cgroup v1 in a container', '4:memory:/docker/a', { 'memory/memory.stat': stat }, 0, 256],
])('finds the limit of a process with %s', (_, cgroups, files, ownMib, expectedMib) => {
  const read = (path: string): string =>
    path === '/proc/self/cgroup' ? `${cgroups}\n` : (files[path.replace('/sys/fs/cgroup/', '')] ?? '');
  const own = { machineBytes: 8192 * mib, containerBytes: ownMib * mib, nodes: 1 };
  expect(withInheritedLimit(own, read)).toEqual({ ...own, containerBytes: expectedMib * mib });
});

const machine = (availableMib: number): Record<string, string> => ({
  '/proc/meminfo': `MemTotal:        8192000 kB\nMemFree:            1000 kB\nMemAvailable:    ${availableMib * 1000} kB\n`,
});
const usedV2 = (usedMib: number): string =>
  `anon ${(usedMib - 1) * mib}\nfile ${100 * mib}\nshmem ${mib}\nanon_thp ${mib}\n`;
const usedV1 = (limitMib: number, usedMib: number): string =>
  `rss 0\nhierarchical_memory_limit ${limit(limitMib)}total_cache ${100 * mib}\ntotal_rss ${(usedMib - 1) * mib}\ntotal_shmem ${mib}\n`;
const slice = { 'a/memory.max': limit(1024), 'a/memory.stat': usedV2(896), 'a/b/memory.stat': usedV2(256) };

test.each<[name: string, source: 'machine' | 'container', files: Record<string, string>, share: number]>([
  ['a system other than Linux', 'machine', {}, 1],
  ['a machine', 'machine', machine(2048), 1 / 4],
  ['a machine with none left', 'machine', machine(0), 0],
  ['a shared slice', 'container', { ...machine(4096), ...slice }, 1 / 8],
  ['a slice that is too large to set the budget', 'machine', { ...machine(4096), ...slice }, 1 / 8],
  [
    'a container on a full host',
    'container',
    { ...machine(0), ...slice, 'a/b/memory.max': limit(512) },
    1 / 2,
  ],
  ['a cgroup above its soft limit', 'container', { ...slice, 'a/b/memory.high': limit(128) }, 0],
  [
    'a shared slice in cgroup v1',
    'container',
    {
      'memory/memory.stat': usedV1(2 ** 43, 4096),
      'memory/a/memory.stat': usedV1(1024, 896),
      'memory/a/b/memory.stat': usedV1(1024, 256),
    },
    1 / 8,
  ],
])('reads the free memory of %s', (_, source, files, share) => {
  const read = (path: string): string =>
    path === '/proc/self/cgroup'
      ? '4:memory:/a/b\n0::/a/b\n'
      : (files[path.replace('/sys/fs/cgroup/', '')] ?? '');
  expect(freeMemoryReader(source, read)()).toBe(share);
});
