import { expect, test } from 'vitest';
import { ClusterTime } from './cluster-time.ts';

const hourMs = 3_600_000;

/** A node whose wall clock is wrong by `errorMs`. The true time starts at 0, and the monotonic clock at 500. */
class Node {
  trueMs = 0;
  errorMs: number;
  sleptMs = 0;
  isAnyUp = true;
  readonly time = new ClusterTime(
    { wallMicros: () => (this.trueMs + this.errorMs) * 1_000, monotonicMs: () => this.#monotonicMs },
    10_000_000,
  );

  constructor(errorMs: number, peers: number) {
    this.errorMs = errorMs;
    this.follow(Array.from({ length: peers }, (_, peer) => peer));
  }

  get #monotonicMs(): number {
    return 500 + this.trueMs - this.sleptMs;
  }

  follow(peers: readonly number[]): void {
    this.time.follow({ machines: new Set(peers.map(String)), isUp: () => this.isAnyUp });
  }

  /** Receives a heartbeat response from each peer whose clock error is given. */
  hear(errorsMs: readonly (number | undefined)[], eachWayMs = 0): void {
    const baseMs = this.trueMs - this.#monotonicMs;
    for (const [peer, errorMs] of errorsMs.entries()) {
      if (errorMs === undefined) continue;
      this.time.heard(String(peer), {
        earliestMicros: (baseMs + errorMs - eachWayMs) * 1_000,
        latestMicros: (baseMs + errorMs + eachWayMs) * 1_000,
        ownMicros: (baseMs + this.errorMs) * 1_000,
      });
    }
  }

  /** The error of the cluster's time, and whether it is in doubt. */
  get reading(): readonly [number, boolean] {
    return [this.time.nowMicros() / 1_000 - this.trueMs, this.time.isInDoubt];
  }
}

test.each<[string, own: number, peers: (number | undefined)[], errorMs: number, isInDoubt: boolean]>([
  ['a single node uses its own clock', hourMs, [], hourMs, false],
  ['two machines that nearly agree use their own clocks', 5_000, [0], 5_000, false],
  ['the faster of two machines is in doubt', hourMs, [0], 0, true],
  ['the slower of two machines is in doubt', 0, [hourMs], 0, true],
  ['one of two machines that has just started is in doubt', hourMs, [undefined], hourMs, true],
  ['a fast peer changes nothing', 0, [hourMs, 0], 0, false],
  ['a slow peer changes nothing', 0, [-hourMs, 0], 0, false],
  ['a fast node follows the majority', hourMs, [0, 0], 0, false],
  ['a slow node follows the majority', -hourMs, [0, 0], 0, false],
  ['a small error is corrected too', 20, [0, 0], 0, false],
  ['three different clocks give the median', hourMs, [-hourMs, 0], 0, false],
  ['three of four clocks decide', -hourMs, [0, 0, 0], 0, false],
  ['three of five clocks decide', hourMs, [0, hourMs, 0, 0], 0, false],
  ['a node that has just started is in doubt', hourMs, [undefined, undefined], hourMs, true],
  ['two of three clocks that nearly agree are enough', 0, [5_000, undefined], 0, false],
  ['the faster of two clocks that disagree is in doubt', hourMs, [0, undefined], 0, true],
  ['the slower of two clocks that disagree is in doubt', 0, [hourMs, undefined], 0, true],
  ['two against two are in doubt', hourMs, [hourMs, 0, 0], 0, true],
])('%s', (_name, own, peers, errorMs, isInDoubt) => {
  const node = new Node(own, peers.length);
  node.hear(peers);
  expect(node.reading).toEqual([errorMs, isInDoubt]);
});

test('a node that has reached no peer since it started uses its own clock', () => {
  const node = new Node(hourMs, 2);
  node.isAnyUp = false;
  expect(node.reading).toEqual([hourMs, false]);
});

test('a single node keeps serving while its cluster grows', () => {
  const node = new Node(0, 0);
  node.follow([0, 1]);
  expect(node.reading).toEqual([0, false]);
});

test('a node that has grown from one machine doubts its time like any other', () => {
  const node = new Node(hourMs, 0);
  node.follow([0]);
  node.hear([0]);
  expect(node.reading).toEqual([0, true]);
});

test.each([hourMs, -hourMs])(
  'of two machines that part after a jump by %d ms, only the steady one serves',
  (byMs) => {
    const [steady, jumping] = [new Node(0, 1), new Node(0, 1)];
    for (const node of [steady, jumping]) {
      node.hear([0]);
      expect(node.reading).toEqual([0, false]);
    }
    jumping.errorMs = byMs;
    steady.hear([byMs]);
    expect(steady.reading[1]).toBe(true);
    steady.isAnyUp = jumping.isAnyUp = false;
    for (const node of [steady, jumping]) node.trueMs++;
    expect([steady.reading, jumping.reading[1]]).toEqual([[0, false], true]);
  },
);

test.each<[own: number, peers: (number | undefined)[], reachedMs: number | undefined]>([
  [hourMs, [undefined, undefined], undefined],
  [hourMs, [0], 0],
  [0, [hourMs], 0],
  [hourMs, [0, 0], 0],
  [-hourMs, [0, 0], 0],
  [0, [hourMs, 0], 0],
  [hourMs, [hourMs, 0, 0], 0],
])('a node whose clock is off by %d ms and that hears %j tells its peers %s', (own, peers, reachedMs) => {
  const node = new Node(own, peers.length);
  node.hear(peers);
  expect(node.time.reachedMicros()).toBe(reachedMs);
});

test('a paused node takes the time from one response, and keeps it while the other peer is down', () => {
  const node = new Node(0, 2);
  node.hear([0, 0]);
  node.trueMs = node.sleptMs = hourMs;
  node.errorMs = -hourMs;
  expect(node.reading).toEqual([-hourMs, false]);
  node.time.peerReached(hourMs * 1_000);
  node.time.peerReached(hourMs * 1_000);
  expect([node.reading, node.time.pauses]).toEqual([[0, false], 1]);
  node.hear([0]);
  expect(node.reading).toEqual([0, false]);
});

test('a time that a peer reported before all clocks were corrected is not forwarded, and ends with the next heartbeats', () => {
  const node = new Node(0, 2);
  node.hear([0, 0]);
  node.time.peerReached(hourMs * 1_000);
  expect(node.time.reachedMicros()).toBe(0);
  node.hear([0, 0]);
  expect(node.reading).toEqual([0, false]);
});

test('a slow clock that distant peers cannot overrule is not taken for a pause', () => {
  const node = new Node(-100, 2);
  node.hear([0, 0], 150);
  node.time.peerReached(0);
  expect(node.time.pauses).toBe(0);
});

test('a node keeps the time of the majority while it is cut off, even if its clock goes back', () => {
  const node = new Node(hourMs, 2);
  node.hear([0, 0]);
  node.trueMs += hourMs;
  expect(node.reading).toEqual([0, false]);
  node.errorMs = -hourMs;
  expect(node.reading).toEqual([0, false]);
});

test('a jump forward is in doubt until the next heartbeat', () => {
  const node = new Node(0, 2);
  node.hear([0, 0]);
  node.errorMs = hourMs;
  expect(node.reading).toEqual([0, true]);
  node.hear([0]);
  expect(node.reading).toEqual([0, false]);
});

test('a suspended node is in doubt until the next heartbeat', () => {
  const node = new Node(0, 2);
  node.hear([0, 0]);
  node.trueMs = node.sleptMs = hourMs;
  expect(node.reading).toEqual([-hourMs, true]);
  node.hear([0]);
  expect(node.reading).toEqual([0, false]);
});

test.each([hourMs, -hourMs])('the time follows if all clocks are corrected by %d ms', (errorMs) => {
  const node = new Node(errorMs, 2);
  node.hear([errorMs, errorMs]);
  node.errorMs = 0;
  node.hear([0]);
  expect(node.reading).toEqual([0, false]);
});

test('a slow heartbeat neither overrules a correct clock nor blurs the time', () => {
  const [right, fast] = [new Node(0, 2), new Node(hourMs, 2)];
  right.hear([0, 0], 2_000);
  fast.hear([0, 0]);
  fast.hear([0, 0], 2_000);
  expect([right.reading, fast.reading]).toEqual([
    [0, false],
    [0, false],
  ]);
});

test('a machine that is no longer monitored loses its vote', () => {
  const node = new Node(0, 3);
  node.hear([hourMs, hourMs, 0]);
  node.follow([1, 2]);
  node.hear([hourMs]);
  expect(node.reading).toEqual([0, false]);
});
