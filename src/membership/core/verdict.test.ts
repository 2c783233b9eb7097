import { expect, test } from 'vitest';
import { type HeardVerdict, stateByVerdicts } from './verdict.ts';

const verdict = (by: string, state: 'suspect' | 'failed', incarnation = 3): HeardVerdict => ({
  node: 'x',
  by,
  state,
  incarnation,
});
const anybody = (): boolean => true;

test.each([
  ['no verdicts', [], 'up', []],
  ['one suspect verdict', [verdict('a', 'suspect')], 'suspect', ['a']],
  ['one failed verdict', [verdict('a', 'failed')], 'suspect', ['a']],
  ['two failed verdicts', [verdict('a', 'failed'), verdict('b', 'failed')], 'failed', ['a', 'b']],
  [
    'one failed and two suspect verdicts',
    [verdict('a', 'failed'), verdict('b', 'suspect'), verdict('c', 'suspect')],
    'suspect',
    ['a', 'b', 'c'],
  ],
  ['two verdicts about older incarnations', [verdict('a', 'failed', 2), verdict('b', 'failed', 1)], 'up', []],
  [
    'one of two verdicts about an older incarnation',
    [verdict('a', 'failed', 2), verdict('b', 'failed')],
    'suspect',
    ['b'],
  ],
  [
    'verdicts about newer incarnations',
    [verdict('a', 'failed', 4), verdict('b', 'failed', 5)],
    'failed',
    ['a', 'b'],
  ],
] as const)('%s', (_name, verdicts, state, by) => {
  expect(stateByVerdicts(verdicts, 3, anybody)).toEqual({ state, by });
});

test('ignores verdicts from nodes that are not credible', () => {
  const verdicts = [verdict('a', 'failed'), verdict('b', 'failed'), verdict('c', 'failed')];
  expect(stateByVerdicts(verdicts, 3, (by) => by === 'c').state).toBe('suspect');
  expect(stateByVerdicts(verdicts, 3, (by) => by !== 'c').state).toBe('failed');
  expect(stateByVerdicts(verdicts, 3, () => false).state).toBe('up');
});
