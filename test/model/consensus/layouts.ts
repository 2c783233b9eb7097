/** Chooses the next layout. `test/model/growing` models how a real cluster agrees on it. */

import type { AcceptorState, Layout, World } from './world.ts';

export function nextLayout(world: World): void {
  const { newestLayout, weather, wanted, nodes, bug, swept } = world;
  const { number, step, groups } = newestLayout;
  const present = groups[0] as readonly number[];
  const next = wanted.map((index) => world.nodes[index]?.held.store as number);
  switch (step) {
    case 'copy':
    case 'settled':
      if (step === 'copy' && weather.theme === 'returns' && world.chance(0.95)) return;
      if (!next.every((store) => present.includes(store))) {
        add(world, 'joint', bug === 'one-group-decides' ? [next] : [present, next]);
      } else if (step === 'copy') add(world, 'cleanup', groups);
      return;
    case 'joint':
      if (swept === number) add(world, 'cleanup', [groups.at(-1) as readonly number[]]);
      else if (groups.length > 1 && world.chance(weather.theme === 'returns' ? 0.5 : 0.05)) {
        // An operator aborts the change.
        add(world, 'copy', [present]);
      }
      return;
    case 'cleanup': {
      // A node that has this layout rejects records that were sent under an earlier one.
      const isDropped = ({ record, layout }: AcceptorState): boolean =>
        record === undefined && layout === number;
      // Check the disk too, because a crash could otherwise bring the record back.
      const isClean = nodes.every(
        ({ held, disk }) => present.includes(held.store) || (isDropped(held) && isDropped(disk)),
      );
      if (!isClean && bug !== 'former-owners-keep-records') return;
      world.counts.changes++;
      add(world, 'settled', groups);
    }
  }
}

function add(world: World, step: Layout['step'], groups: Layout['groups']): void {
  const { layouts } = world;
  layouts.push({ number: layouts.length, step, groups });
  world.trace?.(`layout ${layouts.length - 1}: ${step}, ${groups.join(' and ')}`);
}

/** Requests a new replica set for the key. */
export function requestNewReplicas(world: World): void {
  const { nodes, weather, random, newestLayout } = world;
  const changesAll = weather.theme === 'handover' || weather.theme === 'returns';
  if (changesAll) {
    const isFirst = newestLayout.groups[0]?.includes(nodes[0]?.held.store as number) === true;
    world.wanted = isFirst ? [3, 4, 5] : [0, 1, 2];
    return;
  }
  const wanted = nodes.map(({ index }) => index);
  while (wanted.length > weather.copies) wanted.splice(random.below(wanted.length), 1);
  world.wanted = wanted;
}
