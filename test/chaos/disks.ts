/** Per-node disks that support fault injection. */

import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RunDirectory } from '../campaign/run-directory.ts';
import { runProgram } from './program.ts';

/**
 * `plain` is an ordinary directory. `small` is a tmpfs that can be filled up. `loop` is ext4 on an image file, which can be copied
 * to capture the bytes that would survive a power failure.
 */
export type DiskKind = 'plain' | 'small' | 'loop';

export interface NodeDisk {
  /** The node's data directory. */
  readonly data: string;
}

export interface SmallDisk extends NodeDisk {
  /** Uses up all free space. */
  fill(): void;
  /** Frees the space that `fill` used. */
  makeRoom(): void;
  resize(megabytes: number): Promise<void>;
}

export interface LoopDisk extends NodeDisk {
  /** Snapshots the disk. Unsynced writes are only in memory, so the snapshot omits them. No process may be writing. */
  copyImage(): Promise<void>;
  /** Mounts the snapshot, like a machine that reboots after a power failure. No process may have files open. */
  continueWithCopy(): Promise<void>;
}

/** Small enough to fill instantly, but large enough for the load and for compaction's temporary files. */
const smallDiskMegabytes = 128;
const imageMegabytes = 256;

/** The special disks of a cluster, by node ID. */
export class NodeDisks {
  readonly small: Map<string, SmallDisk> = new Map();
  readonly loop: Map<string, LoopDisk> = new Map();

  static async make(directory: RunDirectory, kind: DiskKind, nodes: number): Promise<NodeDisks> {
    const disks = new NodeDisks();
    for (const id of Array.from({ length: nodes }, (_, index) => `n${index + 1}`)) {
      if (kind === 'small') disks.small.set(id, await smallDisk(directory, id));
      if (kind === 'loop') disks.loop.set(id, await loopDisk(directory, id));
    }
    return disks;
  }

  dataOf(id: string): string | undefined {
    return (this.small.get(id) ?? this.loop.get(id))?.data;
  }
}

export async function smallDisk(directory: RunDirectory, node: string): Promise<SmallDisk> {
  const path = directory.below('small', node);
  await runProgram('mount', '-t', 'tmpfs', '-o', `size=${smallDiskMegabytes}m`, 'tmpfs', path);
  const filler = join(path, 'filler');
  return {
    data: join(path, 'data'),
    fill: () => fill(filler),
    makeRoom: () => rmSync(filler, { force: true }),
    async resize(megabytes) {
      await runProgram('mount', '-o', `remount,size=${megabytes}m`, path);
    },
  };
}

async function loopDisk(directory: RunDirectory, node: string): Promise<LoopDisk> {
  const path = directory.below('loop', node);
  // Keep the images in memory, because all nodes are paused while five of them are copied.
  await runProgram('mount', '-t', 'tmpfs', '-o', `size=${4 * imageMegabytes}m`, 'tmpfs', path);
  let generation = 0;
  const image = (): string => join(path, `image-${generation}`);
  const mounted = join(path, 'mounted');
  mkdirSync(mounted);
  writeFileSync(image(), '');
  await runProgram('truncate', '--size', `${imageMegabytes}M`, image());
  await runProgram('mkfs.ext4', '-q', '-F', image());
  // Minimize the kernel's background writeback, so that unsynced writes really are lost.
  const mount = (): Promise<string> => runProgram('mount', '-o', 'loop,noatime,commit=300', image(), mounted);
  await mount();
  return {
    data: join(mounted, 'data'),
    async copyImage() {
      // Reads the image file directly, bypassing the mounted file system.
      await runProgram('cp', '--sparse=always', image(), join(path, `image-${generation + 1}`));
    },
    async continueWithCopy() {
      await runProgram('umount', mounted);
      rmSync(image());
      generation++;
      await mount();
    },
  };
}

function fill(path: string): void {
  for (const size of [64 * 1024, 1024]) {
    const block = Buffer.alloc(size, 1);
    for (;;) {
      try {
        writeFileSync(path, block, { flag: 'a' });
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
        break;
      }
    }
  }
}
