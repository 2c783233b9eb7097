import { devNull } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { AuditLog } from '../access/audit-log.ts';
import { parseConfig } from '../config/parse-config.ts';
import { MemoryNetwork } from '../env/memory-network.ts';
import { systemEnv } from '../env/system-env.ts';
import type { ClientServer } from '../grpc-server/server.ts';
import { createLogger } from '../observe/log.ts';
import { openMemoryEngine } from '../storage/engines/memory.ts';
import { Node } from './node.ts';

/** Returns the log of a node that is configured to listen on this address. It opens no sockets. */
async function logOf(host: string): Promise<string> {
  const text = JSON.stringify({ members: [{ id: 'n1', host }], storage: { engine: 'memory' } });
  const { config } = parseConfig({ file: { name: 'test', text } });
  const env = systemEnv();
  let log = '';
  const target = {
    write: (line: string) => {
      log += line;
    },
  };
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
    log: createLogger({ level: 'warn', format: 'json' }, { node: 'n1', target }),
    network: new MemoryNetwork({ env }),
    openEngine: async () => openMemoryEngine(),
    openClientPort: async () => server,
    openHttpPort: async () => ({ port: 7600, close: async () => {} }),
  });
  await node.stop({ deadlineMs: 0 });
  return log;
}

test('a node warns when it accepts plaintext from other machines', async () => {
  expect(await logOf('192.0.2.1')).toMatch(
    /"ports":\["client","peer"\].*anyone who can reach these ports can read and change/,
  );
  expect(await logOf('127.0.0.1')).toBe('');
});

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
