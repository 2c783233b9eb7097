/** Disk faults: a full disk, fsync errors, and power failures that lose unsynced writes. */

import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { pickSome } from './chance.ts';
import type { LoopDisk, SmallDisk } from './disks.ts';
import { failFsync } from './failing-fsync.ts';
import type { FaultKind, FaultWorld } from './fault-kinds.ts';

export const diskFaults: readonly FaultKind[] = [
  {
    disk: 'small',
    needs: ['mount'],
    name: 'disk-full',
    describes: "one node's disk fills up; the node must stop and report it; space is freed at the end",
    async inject(world) {
      const victim = world.random.pick(world.cluster.nodes);
      const disk = world.disks.small.get(victim.id) as SmallDisk;
      world.notify(`the disk of ${victim.id} is full`);
      disk.fill();
      await expectFailStop(world, victim, /Free up disk space/);
      await world.sleep(world.faultMs);
      return async () => {
        disk.makeRoom();
        await restart(victim);
      };
    },
  },
  {
    disk: 'plain',
    needs: ['strace'],
    name: 'fsync-error',
    describes:
      'fsync fails on one node, either always or only once (as on Linux); the node must stop and report it',
    async inject(world) {
      const victim = world.random.pick(world.cluster.nodes);
      const which = world.random.pick(['all', 'first'] as const);
      world.notify(
        `${which === 'all' ? 'every fsync' : 'the first fsync of each thread'} of ${victim.id} fails`,
      );
      const pid = victim.pid as number;
      const tracer = await failFsync(world.directory, pid, which);
      await expectFailStop(world, victim, /Check the disk/);
      await world.sleep(world.faultMs);
      return async () => {
        await tracer[Symbol.asyncDispose]();
        await restart(victim);
      };
    },
  },
  {
    disk: 'loop',
    needs: ['mount', 'loop'],
    name: 'power-loss-one',
    describes: 'one or two nodes repeatedly lose power and all unsynced writes',
    inject: (world) => losePower(world, () => world.random.between(1, 2)),
  },
  {
    disk: 'loop',
    needs: ['mount', 'loop'],
    name: 'power-loss-all',
    describes: 'all nodes repeatedly lose power and all unsynced writes at the same time',
    inject: (world) => losePower(world, () => world.cluster.nodes.length),
  },
];

async function losePower(world: FaultWorld, count: () => number): Promise<() => Promise<void>> {
  const diskOf = ({ id }: RealNode): LoopDisk => world.disks.loop.get(id) as LoopDisk;
  for (;;) {
    await world.sleep(world.random.between(2_000, 8_000));
    const victims = pickSome(world.cluster.nodes, count(), world.random);
    world.notify(`${victims.map((victim) => victim.id).join(' ')}: power lost`);
    // Pause all victims first, so that no disk image is older than an acknowledgment from another victim.
    for (const victim of victims) victim.signal('SIGSTOP');
    await Promise.all(victims.map((victim) => diskOf(victim).copyImage()));
    await Promise.all(victims.map((victim) => victim.kill('SIGKILL')));
    for (const victim of victims) {
      await diskOf(victim).continueWithCopy();
      world.lostUnsynced(victim);
    }
    const powerOn = async (): Promise<void> => {
      for (const victim of victims) victim.start();
    };
    if (world.over()) return powerOn;
    await powerOn();
  }
}

/** Waits for the node to stop itself, until the fault ends. */
async function expectFailStop(world: FaultWorld, node: RealNode, advice: RegExp): Promise<void> {
  while (node.isRunning && !world.over()) await world.sleep(50);
  if (node.isRunning) {
    // This would be legal if the node never used the failed disk, but that is implausible under load.
    world.wrong(`${node.id} kept running for ${world.faultMs} ms with a failing disk`);
    return;
  }
  const code = await node.exited;
  if (code !== SERVER_EXIT.storage) world.wrong(`${node.id} exited with ${code} when its disk failed`);
  if (!advice.test(node.log)) world.wrong(`${node.id} did not log advice about its disk`);
  world.notify(`${node.id} has stopped`);
}

async function restart(victim: RealNode): Promise<void> {
  await victim.kill('SIGKILL');
  victim.start();
}
