import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { baselineFile, baselineOf, baselineText, parseBaselines } from './baseline.ts';

test('only the runner has written .ci/baseline', () => {
  expect(parseBaselines(readFileSync(baselineFile, 'utf8'))).toBeDefined();
});

test('a changed or added entry, or a missing checksum, invalidates the baselines', () => {
  const text = baselineText({ checks: 'aaaa', clients: 'bbbb' });
  expect(parseBaselines(text)).toEqual({ checks: 'aaaa', clients: 'bbbb' });
  expect(parseBaselines(text.replace('aaaa', 'cccc'))).toBeUndefined();
  expect(parseBaselines(text.replace('{', '{ "hosts": "aaaa",'))).toBeUndefined();
  expect(parseBaselines(JSON.stringify({ checks: 'aaaa' }))).toBeUndefined();
});

test("a step's own baseline takes precedence over its job's, and doesn't apply to other steps", () => {
  const baselines = { durability: 'aaaa', engines: 'bbbb' };
  expect(baselineOf(baselines, { name: 'engines', job: 'durability' })).toBe('bbbb');
  expect(baselineOf(baselines, { name: 'bank', job: 'durability' })).toBe('aaaa');
  expect(baselineOf(baselines, { name: 'proxies', job: 'operations' })).toBeUndefined();
});
