import { expect, test } from 'vitest';
import { withInheritedLimit } from './available-memory.ts';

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
