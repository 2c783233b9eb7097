/** Disk faults: a full disk, fsync errors, and power failures that lose unsynced writes. */

import { SERVER_EXIT } from '../../src/cli/exit-code.ts';
import { pickSome } from './chance.ts';
import { failFsync } from './failing-fsync.ts';
import type { FaultKind, FaultWorld } from './fault-kinds.ts';

const common = { eachEngine: true, network: 'either', needs: [] } as const;

export const diskFaults: readonly FaultKind[] = [
  {
    ...common,
    disk: 'small',
    needs: ['mount'],
    name: 'disk-full',
    describes: "one node's disk fills up; the node must stop and report it; space is freed at the end",
    async inject(world) {
      const victim = world.random.below(world.cluster.nodes.length);
      const disk = world.cluster.smallDisk(victim);
      world.notify(`the disk of n${victim + 1} is full`);
      disk.fill();
      await expectFailStop(world, victim, /Free up disk space/);
      await world.sleep(world.faultMs);
      return async () => {
        disk.makeRoom();
        await restart(world, victim);
      };
    },
  },
  {
    ...common,
    disk: 'plain',
    needs: ['strace'],
    name: 'fsync-error',
    describes:
      'fsync fails on one node, either always or only once (as on Linux); the node must stop and report it',
    async inject(world) {
      const victim = world.random.below(world.cluster.nodes.length);
      const which = world.random.pick(['all', 'first'] as const);
      world.notify(
        `${which === 'all' ? 'every fsync' : 'the first fsync of each thread'} of n${victim + 1} fails`,
      );
      const pid = world.cluster.node(victim).pid as number;
      const tracer = await failFsync(world.cluster.directory, pid, which);
      await expectFailStop(world, victim, /Check the disk/);
      await world.sleep(world.faultMs);
      return async () => {
        await tracer[Symbol.asyncDispose]();
        await restart(world, victim);
      };
    },
  },
  {
    ...common,
    disk: 'loop',
    needs: ['mount', 'loop'],
    name: 'power-loss-one',
    describes: 'one or two nodes repeatedly lose power and all unsynced writes',
    inject: (world) => losePower(world, () => world.random.between(1, 2)),
  },
  {
    ...common,
    disk: 'loop',
    needs: ['mount', 'loop'],
    name: 'power-loss-all',
    describes: 'all nodes repeatedly lose power and all unsynced writes at the same time',
    inject: (world) => losePower(world, () => world.cluster.nodes.length),
  },
];

async function losePower(world: FaultWorld, count: () => number): Promise<() => Promise<void>> {
  const numbers = world.cluster.nodes.map((_, number) => number);
  for (;;) {
    await world.sleep(world.random.between(2_000, 8_000));
    const victims = pickSome(numbers, count(), world.random);
    world.notify(`${victims.map((victim) => `n${victim + 1}`).join(' ')}: power lost`);
    // Pause all victims first, so that no disk image is older than an acknowledgment from another victim.
    for (const victim of victims) world.cluster.node(victim).signal('SIGSTOP');
    await Promise.all(victims.map((victim) => world.cluster.loopDisk(victim).copyImage()));
    await Promise.all(victims.map((victim) => world.cluster.node(victim).kill('SIGKILL')));
    for (const victim of victims) {
      await world.cluster.loopDisk(victim).continueWithCopy();
      world.lostUnsynced(victim);
    }
    const powerOn = async (): Promise<void> => {
      for (const victim of victims) world.cluster.start(victim);
    };
    if (world.over()) return powerOn;
    await powerOn();
  }
}

/** Waits for the node to stop itself, until the fault ends. */
async function expectFailStop(world: FaultWorld, victim: number, advice: RegExp): Promise<void> {
  const node = world.cluster.node(victim);
  let code: number | string | undefined;
  void node.exited.then((exit) => {
    code = exit;
  });
  while (code === undefined && !world.over()) await world.sleep(50);
  if (code === undefined) {
    // This would be legal if the node never used the failed disk, but that is implausible under load.
    world.wrong(`${node.id} kept running for ${world.faultMs} ms with a failing disk`);
    return;
  }
  if (code !== SERVER_EXIT.storage) world.wrong(`${node.id} exited with ${code} when its disk failed`);
  if (!advice.test(node.log)) world.wrong(`${node.id} did not log advice about its disk`);
  world.notify(`${node.id} has stopped`);
}

async function restart(world: FaultWorld, victim: number): Promise<void> {
  await world.cluster.node(victim).kill('SIGKILL');
  world.cluster.start(victim);
}
