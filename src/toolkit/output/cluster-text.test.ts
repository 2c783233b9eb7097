import { expect, test } from 'vitest';
import { ChangeStep, ClusterStatus, MemberState } from '../../gen/kindred/v1/cluster.ts';
import { clusterStatusText } from './cluster-text.ts';

test.each([
  ['abort --lost n4', MemberState.MEMBER_STATE_JOINING, ChangeStep.CHANGE_STEP_COPY],
  ['plan --lost n4', MemberState.MEMBER_STATE_LEAVING, ChangeStep.CHANGE_STEP_COPY],
  ['abort --lost n4', MemberState.MEMBER_STATE_LEAVING, ChangeStep.CHANGE_STEP_TIDY],
])('the status suggests "%s" for a failed node in state %i at step %i', (command, state, step) => {
  const status = ClusterStatus.create({ members: [{ id: 'n4', state }], change: { step } });
  expect(clusterStatusText(status, new Map([['n4', 'failed']]), {}, 100)).toContain(
    `If it will never come back: kindred cluster ${command}\n`,
  );
});
