import { expect, test } from 'vitest';
import { AttachedKeys } from './attached-keys.ts';

test.each([0, 1, 3])('a lease is checked twice, plus once for each of %i incomplete polls', (incomplete) => {
  const keys = new AttachedKeys();
  keys.read(Buffer.from('a'), { recordKey: Buffer.from('lease'), revision: 1 });
  let checks = 0;
  while (keys.takeUnchecked().length > 0) if (checks++ < incomplete) keys.postponeLastChecks();
  expect(checks).toBe(2 + incomplete);
});
