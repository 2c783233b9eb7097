import { mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { DiskSpace, type Space } from './disk-space.ts';

test('reports disk space after the first check, and nothing once the directory is gone', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-disk-'));
  const space = new DiskSpace(path);
  expect(space.last).toBeUndefined();
  await expect.poll(() => space.last).toBeDefined();
  const seen = space.last as Space;
  expect(seen.size).toBeGreaterThan(2 ** 20);
  expect(seen.free).toBeGreaterThan(0);
  expect(seen.free).toBeLessThanOrEqual(seen.size);
  rmdirSync(path);
  await expect.poll(() => space.last).toBeUndefined();
});
