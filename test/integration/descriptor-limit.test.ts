// @module-tag gate
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { clientsOf } from '../support/grpc/client-port.ts';
import { RawConnection, send } from '../support/http/http-client.ts';

testWithAndWithoutShards(
  'a node with few file descriptors can create files while all its ports are full',
  {},
  async (shards) => {
    const folder = mkdtempSync(join(tmpdir(), 'kindred-descriptors-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const base = await freePortBase(1 + shards);
    const ports = [base, base + 100, base + 200];
    const [client_port, peer_port, http_port] = ports;
    const file = join(folder, 'kindred.yaml');
    const settings = {
      members: [{ id: 'n1', host: '127.0.0.1', client_port, peer_port, http_port, shards }],
      initial_cluster_state: 'new',
      storage: { path: join(folder, 'data') },
      http: { api: true },
      timeouts: { request_ms: 60_000, request_ms_max: 60_000 },
    };
    writeFileSync(file, JSON.stringify(settings));
    const command = [process.execPath, program, 'server', '--config', file];
    const node = new Conversation('sh', ['-c', 'ulimit -n 256 && exec "$@"', 'sh', ...command], {});
    onTestFinished(() => node.end('SIGTERM'));
    await expect.poll(() => send(base + 200, '/readyz')).toMatchObject({ status: 200 });
    const { channel, keyValue } = clientsOf(`127.0.0.1:${client_port}`);
    onTestFinished(() => channel.close());
    const key = { key: Buffer.from('k') };
    await keyValue.get({ key });

    for (const port of ports) {
      const connections = Array.from({ length: shards * 256 }, () => new RawConnection(port));
      await Promise.race(connections.map(({ closed }) => closed));
    }
    // The first large value creates a value file.
    await keyValue.put({ key, value: { data: randomBytes(100_000) } });
    expect(await send(http_port as number, '/readyz')).toMatchObject({ status: 200 });
    await node.until((line) => /only 256 file descriptors.*limits\.connections_max.*ulimit -n/.test(line), 0);
    await node.until((line) => /the client port has reached its limit.*ulimit -n/.test(line), 0);
  },
);
