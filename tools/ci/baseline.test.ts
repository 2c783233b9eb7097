import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { baselineFile, baselineText, parseBaselines } from './baseline.ts';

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
