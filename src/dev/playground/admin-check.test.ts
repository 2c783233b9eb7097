import { expect, test } from 'vitest';
import { freePorts } from '../../../tools/free-ports.ts';
import { AdminCheck } from './admin-check.ts';

test('a new caller may restart nodes only if none is running, not because its check fails', async () => {
  const endpoints: string[] = [];
  const admins = new AdminCheck(() => endpoints, undefined);
  expect(await admins.current('Bearer new')).toEqual({ kind: 'unknown' });
  endpoints.push(`127.0.0.1:${(await freePorts(1))[0]}`);
  expect(await admins.current('Bearer new')).toEqual({
    kind: 'denied',
    problem: expect.stringContaining('could not check your permissions'),
  });
});
