import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readDescriptorLimit } from './descriptor-limit.ts';

test('reads the open file limit without DNS lookups', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const getReport = vi.spyOn(process.report, 'getReport');
  onTestFinished(() => getReport.mockRestore());
  readDescriptorLimit();
  const report = JSON.stringify(getReport.mock.results[0]?.value);
  expect(report).toContain('"localEndpoint"');
  expect(report).not.toContain('"host":"localhost"');
});
