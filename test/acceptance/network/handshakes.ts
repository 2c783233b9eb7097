/** Who may talk to whom, and which of two processes of one node is the present one. */

import { describe, expect, test } from 'vitest';
import type { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { LinkState } from '../../../src/peer-link/peer-link.ts';
import type { PeerServerDependencies } from '../../../src/peer-link/served-calls.ts';

import { helloOf, type NetworkBed, Replica } from './network-bed.ts';

export function handshakes(name: string, { harness, serve, link }: NetworkBed): void {
  describe(`${name}: greetings`, () => {
    test.each<[string, Partial<Hello>, string]>([
      ['another cluster', { clusterId: 'other' }, 'cluster ids differ: "other" on "n1", "test" on "n2"'],
      [
        'another protocol',
        { protocolVersion: 2 },
        'peer protocol versions differ: 2 on "n1" (0.1.0), 1 on "n2" (0.1.0)',
      ],
      ['a stranger', { nodeId: 'n9' }, '"n9" is not a member in the configuration of "n2"'],
      [
        'a twin',
        { nodeId: 'n2' },
        '"n2" is the id of the answering node too: two processes run with one node id',
      ],
      [
        'another configuration',
        { configuration: '{"members":[{"host":"a","id":"n1"},{"host":"c","id":"n2"}],"replication":5}' },
        'configurations differ: members[n2].host: "b" on "n2", "c" on "n1"; replication: 3 on "n2", 5 on "n1"',
      ],
    ])('of %s are refused with what differs, and told once', async (_what, change, message) => {
      const told: string[] = [];
      const toldThere: string[] = [];
      const { route, server } = await serve(new Replica(), {
        onRejected: ({ reason }) => toldThere.push(reason),
      });
      const peer = link(
        route.address,
        { hello: () => helloOf('n1', change), onRejected: (reason) => told.push(reason) },
        { rejectedRetryMs: 20 },
      );
      const states: LinkState[] = [];
      peer.onStateChange((state) => states.push(state));
      await harness.until(() => peer.counters.rejections >= 3, 'three refusals');
      expect(told).toEqual([message]);
      expect(toldThere).toEqual([message]);
      expect(states[0]).toEqual({ kind: 'disconnected', reason: 'refused', message });
      expect(server.counters.accepted).toBe(0);
    });

    test('an address that leads to another node is refused by the caller', async () => {
      const told: string[] = [];
      const { route } = await serve(new Replica(), { isMember: () => true, hello: () => helloOf('n3') });
      link(route.address, { onRejected: (reason) => told.push(reason) });
      await harness.until(() => told.length === 1, 'the refusal');
      expect(told[0]).toContain('is "n3", not "n2"');
    });

    test('a node has one stream: a newer process takes over, an older one is refused', async () => {
      const { route, server } = await serve(new Replica());
      const first = link(route.address, {}, { backoffMsMin: 60_000, backoffMsMax: 60_000 });
      await harness.until(() => first.connected, 'the first connection');
      const second = link(route.address, { hello: () => helloOf('n1', { generation: 2 }) });
      await harness.until(() => second.connected && !first.connected, 'the second to take over');
      expect(server.counters.superseded).toBe(1);
      const told: string[] = [];
      link(route.address, { onRejected: (reason) => told.push(reason) });
      await harness.until(() => told.length === 1, 'the refusal');
      expect(told[0]).toBe('a newer process of n1 is connected: two processes run with one node id');
      expect(second.connected).toBe(true);
    });
  });

  describe(`${name}: processes of one node`, () => {
    /** Connects one process after the other; true when the second takes over, false when it is refused. */
    async function takesOver(
      earlier: Partial<Hello>,
      later: Partial<Hello>,
      known: Pick<PeerServerDependencies, 'responding'> = {},
    ): Promise<boolean> {
      const { route } = await serve(new Replica(), known);
      const pauses = { backoffMsMin: 60_000, backoffMsMax: 60_000, rejectedRetryMs: 60_000 };
      const first = link(route.address, { hello: () => helloOf('n1', earlier) }, pauses);
      await harness.until(() => first.connected, 'the first connection');
      let rejected = false;
      const second = link(
        route.address,
        {
          hello: () => helloOf('n1', later),
          onRejected: () => {
            rejected = true;
          },
        },
        pauses,
      );
      await harness.until(() => rejected || second.connected, 'the answer to the second');
      return second.connected;
    }

    test('wall clock went back: the process that opened the store later takes over all the same', async () => {
      const later = { generation: 100, openedAtMark: 6_000 };
      expect(await takesOver({ generation: 200, openedAtMark: 5_000 }, later)).toBe(true);
      // The first process of a new store, which held no mark yet.
      expect(await takesOver({ generation: 200, openedAtMark: 0 }, later)).toBe(true);
      // It died before it stored the mark of its own start.
      expect(await takesOver({ generation: 200, openedAtMark: 6_000 }, later)).toBe(true);
    });

    test('wall clock went back: the process that opened the store earlier does not pass for the newer one', async () => {
      const earlier = { generation: 200, openedAtMark: 5_000 };
      expect(await takesOver({ generation: 100, openedAtMark: 6_000 }, earlier)).toBe(false);
    });

    test('between two stores, and releases that tell no mark, the later start wins', async () => {
      const stores = [
        { replicaId: 1, openedAtMark: 9_000 },
        { replicaId: 2, openedAtMark: 5_000 },
      ];
      for (const [one, other] of [stores, [...stores].reverse(), [{}, {}]]) {
        expect(await takesOver({ ...one, generation: 1 }, { ...other, generation: 2 })).toBe(true);
        expect(await takesOver({ ...one, generation: 2 }, { ...other, generation: 1 })).toBe(false);
      }
    });

    test('wall clock went back: a store that took a new replica id comes after the one that it was', async () => {
      const restored = { replicaId: 2, formerReplicaId: 1, openedAtMark: 5_000, generation: 100 };
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      expect(await takesOver(before, restored)).toBe(true);
      expect(await takesOver(restored, before)).toBe(false);
    });

    test('wall clock went back, and the disk was emptied: the process that answers at the address takes over', async () => {
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      const emptied = { replicaId: 2, generation: 100 };
      const responding = (now: Partial<Hello>) => ({ responding: () => helloOf('n1', now) });
      expect(await takesOver(before, emptied, responding(emptied))).toBe(true);
      expect(await takesOver(before, emptied, responding(before))).toBe(false);
      // The disk of before is put back.
      const copied = { replicaId: 3, formerReplicaId: 1, openedAtMark: 9_500, generation: 300 };
      expect(await takesOver(copied, before, responding(before))).toBe(true);
      // One store is sure of the order of its processes: the answer is that of a connection which is half dead.
      const later = { ...before, openedAtMark: 9_900 };
      expect(await takesOver(later, before, responding(before))).toBe(false);
    });

    test('the first process of a store, which held no mark, does not pass for the newer one', async () => {
      const first = { generation: 200, openedAtMark: 0 };
      expect(await takesOver({ generation: 100, openedAtMark: 6_000 }, first)).toBe(false);
    });

    test('of two processes that both live, the one that answers at the address stays', async () => {
      const copied = { replicaId: 3, formerReplicaId: 1, openedAtMark: 9_500, generation: 300 };
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      const { route, server } = await serve(new Replica(), { responding: () => helloOf('n1', before) });
      const pauses = { backoffMsMin: 5, backoffMsMax: 5, rejectedRetryMs: 60_000 };
      const told: string[] = [];
      const second = link(
        route.address,
        { hello: () => helloOf('n1', copied), onRejected: (reason) => told.push(reason) },
        pauses,
      );
      await harness.until(() => second.connected, 'the copy to connect');
      const first = link(route.address, { hello: () => helloOf('n1', before) }, pauses);
      await harness.until(() => told.length === 1, 'the copy to be refused');
      expect(told[0]).toBe('a newer process of n1 is connected: two processes run with one node id');
      expect(first.connected).toBe(true);
      expect(server.counters.superseded).toBe(1);
    });
  });
}
