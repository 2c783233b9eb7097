import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { ClusterMemberSchema, MemberState } from '../../gen/kindred/v1/cluster_pb.ts';
import { isEmpty, type NodeEdit, requestOf } from './draft.ts';

const members = ['n1', 'n2', 'n3', 'w1', 'w2'].map((id) => {
  const state = id.startsWith('w') ? MemberState.WAITING : MemberState.MEMBER;
  return create(ClusterMemberSchema, { id, state, weight: 1, zone: 'a' });
});

const request = (edits: Record<string, NodeEdit>, down: string[] = []) =>
  requestOf(new Map(Object.entries(edits)), members, down);

test('combines all edits in one request', () => {
  const edits = {
    n1: { weight: '2', zone: 'b' },
    n2: { action: 'remove', weight: '3' },
    n3: { action: 'replace:w1', isLost: true },
    w1: { action: 'add' },
    w2: { action: 'add', weight: '0.5' },
  };
  expect(request(edits, ['n3'])).toEqual({
    add: ['w2'],
    remove: ['n2'],
    replace: [{ oldId: 'n3', newId: 'w1' }],
    weights: { n1: 2, w2: 0.5 },
    zones: { n1: 'b' },
    lost: ['n3'],
  });
});

test('edits that were undone leave nothing to plan', () => {
  const edits = { n1: { weight: '1.0', zone: 'a' }, n2: { action: '', isLost: true }, w1: { weight: '2' } };
  expect(isEmpty(request(edits, ['n2']))).toBe(true);
});

test('a node that has come back is not declared lost', () => {
  expect(request({ n3: { action: 'remove', isLost: true } })).toMatchObject({ remove: ['n3'], lost: [] });
});
