/** Tests which peers may connect, and which of two processes with the same node ID wins. */

import { describe, expect, test } from 'vitest';
import type { Hello } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { LinkState } from '../../../src/peer-link/peer-link.ts';
import type { PeerServerDependencies } from '../../../src/peer-link/served-calls.ts';

import { helloOf, type NetworkBed, Replica } from './network-bed.ts';

export function handshakes({ harness, serve, link }: NetworkBed): void {
  describe('handshakes', () => {
    test.each<[string, Partial<Hello>, string]>([
      ['another cluster', { clusterId: 'other' }, 'cluster IDs differ: "other" on "n1", "test" on "n2"'],
      [
        'another protocol',
        { protocolVersion: 2 },
        'peer protocol versions differ: 2 on "n1" (0.9.0), 1 on "n2" (0.9.0)',
      ],
      ['a non-member', { nodeId: 'n9' }, '"n9" is not a member in the configuration of "n2"'],
      [
        'a duplicate node ID',
        { nodeId: 'n2' },
        '"n2" is also the ID of the responding node: two processes are running with the same node ID',
      ],
      [
        'another configuration',
        { configuration: '{"members":[{"host":"a","id":"n1"},{"host":"c","id":"n2"}],"replication":5}' },
        'configurations differ: members[n2].host: "b" on "n2", "c" on "n1"; replication: 3 on "n2", 5 on "n1"',
      ],
    ])('from %s are rejected with the mismatch, which is reported once', async (_what, change, message) => {
      const reported: string[] = [];
      const toldThere: string[] = [];
      const { route, server } = await serve(new Replica(), {
        onRejected: ({ reason }) => toldThere.push(reason),
      });
      const peer = link(
        route.address,
        { hello: () => helloOf('n1', change), onRejected: (reason) => reported.push(reason) },
        { rejectedRetryMs: 20 },
      );
      const states: LinkState[] = [];
      peer.onStateChange((state) => states.push(state));
      await harness.until(() => peer.counters.rejections >= 3, 'three rejections');
      expect(reported).toEqual([message]);
      expect(toldThere).toEqual([message]);
      expect(states[0]).toEqual({ kind: 'disconnected', reason: 'rejected', message });
      expect(server.counters.accepted).toBe(0);
    });

    test('a removed node learns of the newer cluster map from the rejection', async () => {
      const hello = () => helloOf('n2', { mapNumber: 7 });
      const { route } = await serve(new Replica(), { isMember: () => false, hello });
      const versions: number[] = [];
      const peer = link(route.address, { onNewerMap: (version) => versions.push(version) });
      await harness.until(() => peer.counters.rejections >= 1, 'the rejection');
      expect(versions).toContain(7);
    });

    test('the caller rejects an address that leads to the wrong node', async () => {
      const reported: string[] = [];
      const { route } = await serve(new Replica(), { isMember: () => true, hello: () => helloOf('n3') });
      link(route.address, { onRejected: (reason) => reported.push(reason) });
      await harness.until(() => reported.length === 1, 'the rejection');
      expect(reported[0]).toContain('is "n3", not "n2"');
    });

    test('a newer process takes over the stream of a node, and an older one is rejected', async () => {
      const { route, server } = await serve(new Replica());
      const first = link(route.address, {}, { backoffMsMin: 60_000, backoffMsMax: 60_000 });
      await harness.until(() => first.connected, 'the first connection');
      const second = link(route.address, { hello: () => helloOf('n1', { generation: 2 }) });
      await harness.until(() => second.connected && !first.connected, 'the second to take over');
      expect(server.counters.superseded).toBe(1);
      const reported: string[] = [];
      link(route.address, { onRejected: (reason) => reported.push(reason) });
      await harness.until(() => reported.length === 1, 'the rejection');
      expect(reported[0]).toBe(
        'a newer process of n1 is connected: two processes are running with the same node ID',
      );
      expect(second.connected).toBe(true);
    });
  });

  describe('processes of one node', () => {
    /** Connects two processes in order. Returns true if the second takes over, and false if it is rejected. */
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
      await harness.until(() => rejected || second.connected, 'the response to the second process');
      return second.connected;
    }

    test('after a clock rollback, the process that opened the store later still takes over', async () => {
      const later = { generation: 100, openedAtMark: 6_000 };
      expect(await takesOver({ generation: 200, openedAtMark: 5_000 }, later)).toBe(true);
      // The first process of a new store, which had no watermark yet.
      expect(await takesOver({ generation: 200, openedAtMark: 0 }, later)).toBe(true);
      // The process died before it stored its own watermark.
      expect(await takesOver({ generation: 200, openedAtMark: 6_000 }, later)).toBe(true);
    });

    test('after a clock rollback, the process that opened the store earlier does not take over', async () => {
      const earlier = { generation: 200, openedAtMark: 5_000 };
      expect(await takesOver({ generation: 100, openedAtMark: 6_000 }, earlier)).toBe(false);
    });

    test('the later start time wins between different stores, or if a release sends no watermark', async () => {
      const stores = [
        { replicaId: 1, openedAtMark: 9_000 },
        { replicaId: 2, openedAtMark: 5_000 },
      ];
      for (const [one, other] of [stores, [...stores].reverse(), [{}, {}]]) {
        expect(await takesOver({ ...one, generation: 1 }, { ...other, generation: 2 })).toBe(true);
        expect(await takesOver({ ...one, generation: 2 }, { ...other, generation: 1 })).toBe(false);
      }
    });

    test('after a clock rollback, a store with a new replica ID supersedes its former ID', async () => {
      const restored = { replicaId: 2, formerReplicaId: 1, openedAtMark: 5_000, generation: 100 };
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      expect(await takesOver(before, restored)).toBe(true);
      expect(await takesOver(restored, before)).toBe(false);
    });

    test('after a clock rollback and a disk wipe, the process that responds at the address takes over', async () => {
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      const emptied = { replicaId: 2, generation: 100 };
      const responding = (now: Partial<Hello>) => ({ responding: () => helloOf('n1', now) });
      expect(await takesOver(before, emptied, responding(emptied))).toBe(true);
      expect(await takesOver(before, emptied, responding(before))).toBe(false);
      // The old disk is restored.
      const copied = { replicaId: 3, formerReplicaId: 1, openedAtMark: 9_500, generation: 300 };
      expect(await takesOver(copied, before, responding(before))).toBe(true);
      // Both processes used the same store, so their watermarks prove which one is newer. The older process
      // must not take over, even if it seems to respond at the address. That response can only come from a
      // half-open connection.
      const later = { ...before, openedAtMark: 9_900 };
      expect(await takesOver(later, before, responding(before))).toBe(false);
    });

    test('the first process of a store, which had no watermark, does not take over', async () => {
      const first = { generation: 200, openedAtMark: 0 };
      expect(await takesOver({ generation: 100, openedAtMark: 6_000 }, first)).toBe(false);
    });

    test('if both processes are alive, the one that responds at the address stays connected', async () => {
      const copied = { replicaId: 3, formerReplicaId: 1, openedAtMark: 9_500, generation: 300 };
      const before = { replicaId: 1, openedAtMark: 9_000, generation: 200 };
      const { route, server } = await serve(new Replica(), { responding: () => helloOf('n1', before) });
      const pauses = { backoffMsMin: 5, backoffMsMax: 5, rejectedRetryMs: 60_000 };
      const reported: string[] = [];
      const second = link(
        route.address,
        { hello: () => helloOf('n1', copied), onRejected: (reason) => reported.push(reason) },
        pauses,
      );
      await harness.until(() => second.connected, 'the copy to connect');
      const first = link(route.address, { hello: () => helloOf('n1', before) }, pauses);
      await harness.until(() => reported.length === 1, 'the copy to be rejected');
      expect(reported[0]).toBe(
        'a newer process of n1 is connected: two processes are running with the same node ID',
      );
      expect(first.connected).toBe(true);
      expect(server.counters.superseded).toBe(1);
    });
  });
}
