/**
 * A node records the layout under which its data was written, and rejects a layout that assigns different replicas.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { afterEach, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { partitionId } from '../../src/core/identity.ts';
import { systemEnv } from '../../src/env/system-env.ts';
import { Node, StartAbortedError } from '../../src/node/node.ts';
import type { EngineKind } from '../../src/storage/engine.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { RecordStore } from '../../src/storage/stores/record-store.ts';
import { freePortBase, freePorts } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { quickFlags } from '../support/clusters/real-cluster.ts';
import { selfFoundingFlags } from '../support/clusters/tolerant-settings.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { Conversation } from '../support/docs/conversation.ts';

const directory = mkdtempSync(join(tmpdir(), 'kindred-layout-'));
const servers: Conversation[] = [];
afterEach(async () => {
  await Promise.all(servers.splice(0).map((server) => server.end('SIGKILL')));
  rmSync(directory, { recursive: true, force: true });
});

test.each(['lsm', 'btree'] as const)(
  'rejects a changed zone, member list or replication factor (%s)',
  async (engine) => {
    const ports = await freePorts(3);
    const config = ({ zone = 'b', members = 4, copies = 2 }) => {
      const lines = Array.from({ length: members }, (_, i) =>
        i === 0
          ? `{ id: n1, host: 127.0.0.1, client_port: ${ports[0]}, peer_port: ${ports[1]}, http_port: ${ports[2]}, zone: a }`
          : `{ id: n${i + 1}, host: 127.0.0.${i + 1}, zone: ${i === 3 ? zone : 'ab'[i % 2]} }`,
      );
      const text = `cluster: { id: layouts }
members: [${lines.join(', ')}]
buckets: [{ name: default, replication: ${copies} }]
storage: { engine: ${engine}, path: '${join(directory, engine)}' }
heartbeat: { interval_ms: 50 }
log: { level: silent }
node: n1
`;
      return parseConfig({ file: { name: 'test.yaml', text } }).config;
    };
    const start = async (changes: Parameters<typeof config>[0]): Promise<void> => {
      const node = await Node.start(config(changes));
      await node.stop({ deadlineMs: 0 });
    };
    // An empty store would wait for the other members.
    await expect(Node.start(config({}), {}, Promise.resolve())).rejects.toThrow(StartAbortedError);
    await storeRecord(engine);
    const rejected = (why: string) => ({ code: 'other-layout', message: expect.stringContaining(why) });
    await expect(start({ zone: 'a' })).rejects.toMatchObject(rejected('members.n4.zone was b and is a'));
    await expect(start({ members: 5 })).rejects.toMatchObject(rejected('member n5 was added'));
    await expect(start({ copies: 3 })).rejects.toMatchObject(
      rejected('buckets.default.replication (or cluster.replication) was 2 and is 3'),
    );
    // The rejected starts left the data intact.
    await start({});
  },
);

testWithAndWithoutShards(
  'an empty node adopts a new layout only once the members of the old layout are up',
  {},
  async (shards) => {
    const base = await freePortBase(9);
    const ids = ['n1', 'n2', 'n3'];
    const server = (id: string, weight: number): Conversation => {
      const members = ids.map(
        (member, i) =>
          `{ id: ${member}, host: 127.0.0.1, client_port: ${base + 3 * i}, peer_port: ${base + 3 * i + 100}, http_port: ${base + 3 * i + 200}, shards: ${shards}, weight: ${member === 'n1' ? weight : 1} }`,
      );
      const settings = ['--set', `members=[${members.join(', ')}]`, '--replication', '2', '--node', id];
      const args = [
        program,
        'server',
        ...settings,
        ...quickFlags,
        ...selfFoundingFlags,
        '--data',
        join(directory, id),
        '--log-format',
        'json',
      ];
      const conversation = new Conversation(process.execPath, args, {});
      servers.push(conversation);
      return conversation;
    };
    const serves = (line: string): boolean => /node \S+ serves clients on \S+"/.test(line);
    const allServe = (node: Conversation) => node.until(() => node.lines.filter(serves).length === shards, 0);
    const first = ids.map((id) => server(id, 1));
    await Promise.all(first.map(allServe));
    await Promise.all(first.map((node) => node.end('SIGTERM')));

    const waiting = server('n1', 5);
    await waiting.until(
      (line) => /this node will not serve requests until .*n2.*, n3.* are up/.test(line),
      0,
    );
    // A waiting node must still stop promptly.
    await waiting.end('SIGTERM');
    expect(waiting.process.exitCode).toBe(0);
    expect(waiting.lines.some(serves)).toBe(false);

    const second = ids.map((id) => server(id, 5));
    await Promise.all(second.map(allServe));
    await Promise.all(second.map((node) => node.end('SIGTERM')));
    // The nodes have adopted the new layout, so each one can start alone.
    const alone = server('n1', 5);
    await allServe(alone);
    await alone.end('SIGTERM');
  },
);

/** Writes a record directly to the store, because a put would need the other nodes. */
async function storeRecord(kind: EngineKind): Promise<void> {
  const env = systemEnv();
  const engine = await openEngine({
    kind,
    path: join(directory, kind),
    random: env.random,
    timers: env.timers,
  });
  const records = new RecordStore({ engine, crc32, env });
  await records.write(partitionId(0), Buffer.from('key'), Buffer.from('record'), { sync: true });
  await engine.close();
}
