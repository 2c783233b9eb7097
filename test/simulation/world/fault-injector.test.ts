import { expect, test } from 'vitest';
import { planOf } from '../plan/generate-plan.ts';
import type { FaultPlan } from '../plan/seed-plan.ts';
import { FaultInjector } from './fault-injector.ts';
import type { SimulatedNetwork } from './simulated-network.ts';
import type { SimulatedProcess } from './simulated-process.ts';
import { TestWorld } from './test-world.ts';

/** Records the injector's calls to the node and the network, with times in milliseconds. */
function injectorFor(world: TestWorld): { readonly injector: FaultInjector; readonly told: string[] } {
  const reported: string[] = [];
  const note = (what: string): void => {
    reported.push(`${world.scheduler.nowMicros / 1000}: ${what}`);
  };
  const disk = {
    setFull: (full: boolean) => note(`full ${full}`),
    slow: (factor: number) => note(`slow ${factor}`),
    failReads: (percent: number) => note(`fail ${percent}`),
  };
  const clock = {
    jump: (micros: number) => note(`jump ${micros}`),
    stall: () => note('still'),
    goOn: () => note('resumes'),
  };
  const network = { slow: (from: string, to: string, micros: number) => note(`${from} ${to} ${micros}`) };
  const process = { disk, clock } as unknown as SimulatedProcess;
  const injector = new FaultInjector(
    world,
    network as unknown as SimulatedNetwork,
    new Map([
      ['n1', process],
      ['n2', process],
    ]),
  );
  return { injector, told: reported };
}

type Twice = readonly [first: Record<string, unknown>, second: Record<string, unknown>];

test.each<[kind: string, fields: Twice, reported: readonly string[]]>([
  ['disk-full', [{}, {}], ['10: full true', '20: full true', '40: full true', '60: full false']],
  ['slow-disk', [{ factor: 9 }, { factor: 4 }], ['10: slow 9', '20: slow 9', '40: slow 4', '60: slow 1']],
  [
    'read-error',
    [{ percent: 5 }, { percent: 90 }],
    ['10: fail 5', '20: fail 90', '40: fail 90', '60: fail 0'],
  ],
  [
    'clock-step',
    [
      { nodes: ['n1'], byMs: 5 },
      { nodes: ['n1'], byMs: -2 },
    ],
    ['10: jump 5000', '20: jump -2000', '40: jump -5000', '60: jump 2000'],
  ],
  ['clock-stop', [{}, {}], ['10: still', '20: still', '40: still', '60: resumes']],
  [
    'slow-link',
    [
      { from: 'n1', to: 'n2', extraMs: 3 },
      { from: 'n1', to: 'n2', extraMs: 7 },
    ],
    ['10: n1 n2 3000', '20: n1 n2 7000', '40: n1 n2 7000', '60: n1 n2 0'],
  ],
])('overlapping %s faults end independently', async (kind, [first, second], expected) => {
  const world = new TestWorld();
  const { injector, told: reported } = injectorFor(world);
  const target = kind === 'slow-link' ? {} : { node: 'n1' };
  const faults = [
    { id: 1, atMs: 10, forMs: 30, kind, ...target, ...first },
    { id: 2, atMs: 20, forMs: 40, kind, ...target, ...second },
  ] as unknown as readonly FaultPlan[];
  injector.schedule({ ...planOf(1), faults }, 0);
  await world.pass(100);
  expect(reported).toEqual(expected);
});

test.each([
  { nodes: ['n1', 'n2', 'n3'], stepped: ['n1'], atMs: undefined },
  { nodes: ['n1', 'n2'], stepped: ['n1'], atMs: undefined },
  { nodes: ['n1', 'n2', 'n3'], stepped: ['n1', 'n2'], atMs: 10 },
  { nodes: ['n1'], stepped: ['n1'], atMs: 10 },
])('only a majority of the clocks moves the time: $stepped of $nodes', async ({ nodes, stepped, atMs }) => {
  const world = new TestWorld();
  const { injector } = injectorFor(world);
  const step = { id: 1, atMs: 10, forMs: 30, kind: 'clock-step', nodes: stepped, byMs: 5 } as const;
  injector.schedule({ ...planOf(1), nodes, faults: [step] }, 0);
  await world.pass(100);
  expect(injector.majorityStepMs).toBe(atMs);
});

test('a client that is cut off twice reconnects after both faults end', async () => {
  const world = new TestWorld();
  const { injector } = injectorFor(world);
  const cut = { kind: 'client-cut', node: 'n1', direction: 'answers' } as const;
  const faults = [
    { id: 1, atMs: 10, forMs: 30, ...cut },
    { id: 2, atMs: 20, forMs: 40, ...cut },
  ];
  injector.schedule({ ...planOf(1), faults }, 0);
  const reached: boolean[] = [];
  for (let i = 0; i < 4; i++) {
    reached.push(injector.clientsReach('n1', 'answers'));
    await world.pass(25);
  }
  expect(reached).toEqual([true, false, false, true]);
});

test('a fault can start at a delay after a new cluster map', async () => {
  const world = new TestWorld();
  const { injector, told: reported } = injectorFor(world);
  const full = { kind: 'disk-full', node: 'n1', forMs: 30, afterMapMs: 5 } as const;
  injector.schedule(
    {
      ...planOf(1),
      faults: [
        { id: 1, atMs: 10, ...full },
        { id: 2, atMs: 60, ...full },
      ],
    },
    0,
  );
  await world.pass(20);
  injector.mapChanged();
  await world.pass(80);
  expect(reported).toEqual(['25: full true', '55: full false']);
});
