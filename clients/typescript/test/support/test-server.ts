import { join } from 'node:path';
import { vi } from 'vitest';
import { root } from '../../../../tools/command.ts';
import { startTestServer, type TestServer } from '../../src/test-server.ts';

/** Starts a test server from this checkout, or from another executable. */
export async function startServer(program: string = join(root, 'bin/kindred.js')): Promise<TestServer> {
  vi.stubEnv('KINDRED_BIN', program);
  try {
    return await startTestServer();
  } finally {
    vi.unstubAllEnvs();
  }
}
