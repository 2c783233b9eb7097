import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import {
  type InspectKeyResponse,
  InspectKeyResponseSchema,
  type ReplicaViewSchema,
} from '../../gen/kindred/v1/diagnostic_pb.ts';
import { dotText } from './clocks.ts';
import { type Inspection, inspectionOf, statusOf } from './inspection.ts';

const dot = (counter: number) => ({ replica: 7n, epoch: 1, counter: BigInt(counter) });
const holding = (counter: number) => ({
  clock: { entries: [dot(counter)] },
  versions: [{ dot: dot(counter) }],
});

function responseOf(...replicas: MessageInitShape<typeof ReplicaViewSchema>[]): InspectKeyResponse {
  return create(InspectKeyResponseSchema, {
    replicas,
    merged: replicas[0]?.versions ?? [],
  } as InspectKeyResponse);
}

function statusesOf(response: InspectKeyResponse): string[] {
  return response.replicas.map((view) => statusOf(view, response));
}

test('marks stale, missing, corrupt and unreachable replicas', () => {
  const response = responseOf(holding(2), holding(1), {}, { damaged: true }, { error: { code: 14 } });
  expect(statusesOf(response)).toEqual(['current', 'stale', 'missing', 'corrupt', 'unreachable']);
  expect(statusesOf(responseOf({}, {}))).toEqual(['empty', 'empty']);
});

test('a CRDT replica is stale if its clock is behind', () => {
  const crdt = (counter: number) => ({ ...holding(counter), versions: [{}] });
  expect(statusesOf(responseOf(crdt(5), crdt(4)))).toEqual(['current', 'stale']);
});

test('remembers the ten latest superseded versions, and the node behind a replica ID', () => {
  let inspection: Inspection = inspectionOf(responseOf({ nodeId: 'n1', replicaId: 2n ** 43n + 7n }), true);
  for (let counter = 1; counter <= 20; counter++)
    inspection = inspectionOf(responseOf(holding(counter)), true, inspection);
  const names = inspection.writes.map((write) => dotText(write.dot, inspection.names));
  expect(names).toEqual(Array.from({ length: 11 }, (_, index) => `n1:1:${10 + index}`));
});
