import { devNull } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MemoryNetwork } from '../../test/support/fakes/memory-network.ts';
import { AuditLog } from '../access/audit-log.ts';
import { parseConfig } from '../config/parse-config.ts';
import { systemEnv } from '../env/system-env.ts';
import type { ClientServer } from '../grpc-server/server.ts';
import { openMemoryEngine } from '../storage/engines/memory.ts';
import { Node } from './node.ts';
import type { NodeOverrides } from './node-overrides.ts';

/** Starts and stops a node. It opens no sockets. */
async function run(overrides: NodeOverrides): Promise<Node> {
  const text = JSON.stringify({ storage: { engine: 'memory' } });
  const { config } = parseConfig({ file: { name: 'test', text } });
  const env = systemEnv();
  const server: ClientServer = {
    port: 7400,
    requestsInFlight: 0,
    bytesInFlight: 0,
    connections: 0,
    drain: async () => true,
    close: async () => {},
  };
  const node = await Node.start(config, {
    env,
    network: new MemoryNetwork({ env }),
    openEngine: async () => openMemoryEngine(),
    openClientPort: async () => server,
    openHttpPort: async () => ({ port: 7600, close: async () => {} }),
    ...overrides,
  });
  await node.stop({ deadlineMs: 0 });
  return node;
}

test('a node that cannot open its store closes the audit log', async () => {
  const stop = vi.spyOn(AuditLog.prototype, 'stop');
  onTestFinished(() => stop.mockRestore());
  const text = JSON.stringify({ access: { audit_log: devNull }, storage: { engine: 'memory' } });
  const starting = Node.start(parseConfig({ file: { name: 'test', text } }).config, {
    openEngine: () => Promise.reject(new Error('no disk')),
    openHttpPort: async () => ({ port: 7600, close: async () => {} }),
  });
  await expect(starting).rejects.toThrow('no disk');
  expect(stop).toHaveBeenCalledOnce();
});

test('a node that starts while memory is low limits its caches', async () => {
  const node = await run({ freeMemoryShare: () => 0.1 });
  expect(node.parts.recordCache.sizes).toEqual({ recordBytes: 64 * 2 ** 20, digestBytes: 0 });
});
