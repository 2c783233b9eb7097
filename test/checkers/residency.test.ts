import { expect, test } from 'vitest';
import { residency } from './residency.ts';

test.each(['record', 'hint'] as const)('a %s may be stored only in a region with copies', (kind) => {
  const entry = { kind, node: 'u1', region: 'us', bucket: 'patients', key: 'k', atMs: 7 };
  expect(residency(entry, ['eu', 'us'])).toEqual([]);
  expect(residency(entry, ['eu'])).toMatchObject([
    { checker: 'residency', message: expect.stringContaining(`u1 in us stores a ${kind} of patients/k`) },
  ]);
});
