import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { MemberHealthSchema } from '../gen/kindred/v1/diagnostic_pb.ts';
import { NodeSchema, NodeState } from '../gen/kindred/v1/topology_pb.ts';
import { type MachineNode, machineHealth, machineNodes, machineState, shortNames } from './machines.ts';

const { UP, SUSPECT, FAILED } = NodeState;
const machines = machineNodes(
  [
    { id: 'a-0', address: 'h:7401', ownedFraction: 0.25, state: FAILED },
    { id: 'a-1', address: 'h:7402', ownedFraction: 0.25, state: UP },
    { id: 'a-2', address: 'h:7403', ownedFraction: 0.25, state: UP },
    { id: 'b-0', address: 'other:7400', state: UP },
  ].map((node) => create(NodeSchema, node)),
  new Map(['a-0', 'a-1', 'a-2'].map((id) => [id, 'a'])),
);

test('combines the shards of a machine, and keeps a node whose ID only looks like that of a shard', () => {
  expect(machines).toMatchObject([
    { id: 'a', address: 'h:7400', ownedFraction: 0.75, state: 'degraded' },
    { id: 'b-0', address: 'other:7400', state: UP },
  ]);
  expect(
    [
      [FAILED, FAILED],
      [FAILED, SUSPECT],
    ].map(machineState),
  ).toEqual([FAILED, SUSPECT]);
  expect(shortNames(['a-0', 'a-1', 'a-2', 'b-0'], machines)).toEqual(['a', 'b-0']);
  expect(shortNames(['a-0', 'a-1'], machines)).toEqual(['a-0', 'a-1']);
});

test('adds up the reports of the shards that responded', () => {
  const report = (nodeId: string, amount: bigint) => ({
    nodeId,
    dataBytes: amount,
    diskFreeBytes: 100n,
    gauges: { hints_pending: amount, event_loop_delay_ms: amount, certificate_days_left: amount },
    counters: { reads: amount },
    alarms: [{ problem: 'The disk is almost full.' }],
  });
  const reports = [{ nodeId: 'a-0', error: { message: 'down' } }, report('a-1', 1n), report('a-2', 2n)].map(
    (each) => create(MemberHealthSchema, each),
  );
  const health = machineHealth(machines[0] as MachineNode, reports);
  expect(health?.error).toBeUndefined();
  expect(health).toMatchObject({
    dataBytes: 3n,
    diskFreeBytes: 100n,
    gauges: { hints_pending: 3n, event_loop_delay_ms: 2n, certificate_days_left: 1n },
    counters: { reads: 3n },
    alarms: [{ problem: 'The disk is almost full.' }],
  });
  expect(machineHealth(machines[0] as MachineNode, reports.slice(0, 1))?.error?.message).toBe('down');
});
