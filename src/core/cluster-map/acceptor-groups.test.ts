import { expect, test } from 'vitest';
import { nodeId } from '../identity.ts';
import {
  type AcceptorGroups,
  allAcceptors,
  isMajority,
  meetsMajorities,
  scanQuorums,
} from './acceptor-groups.ts';

const groupOf = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1);

test.for([
  [1, 1, 1],
  [2, 2, 1],
  [3, 2, 2],
  [4, 3, 2],
  [5, 3, 3],
])('with %i acceptors, %i are a majority and %i intersect every majority', ([count, majority, meeting]) => {
  const groups: AcceptorGroups = [groupOf(count as number)];
  for (let has = 0; has <= (count as number); has++) {
    expect(isMajority(groups, (acceptor) => acceptor <= has)).toBe(has >= (majority as number));
    expect(meetsMajorities(groups, (acceptor) => acceptor <= has)).toBe(has >= (meeting as number));
  }
});

test('a joint quorum needs a majority of both groups', () => {
  const groups: AcceptorGroups = [
    [1, 2, 3],
    [3, 4, 5],
  ];
  expect(allAcceptors(groups)).toEqual([1, 2, 3, 4, 5]);
  expect(isMajority(groups, (acceptor) => acceptor <= 3)).toBe(false);
  expect(isMajority(groups, (acceptor) => acceptor >= 2 && acceptor <= 4)).toBe(true);
});

test('a lost store cannot respond to a scan, but still counts toward the size of the quorum', () => {
  const nodeOf = (store: number) => (store === 2 ? undefined : nodeId(`n${store}`));
  expect(scanQuorums([[1, 2, 3]], nodeOf)).toEqual([{ nodes: ['n1', 'n3'], responses: 2 }]);
});
