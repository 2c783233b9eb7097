import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { freePorts } from '../../tools/free-ports.ts';
import { parseConfig } from '../config/parse-config.ts';
import { startHttp } from '../observe/http.ts';
import { silentLogger } from '../observe/log.ts';
import { joinCluster } from './join-cluster.ts';

test('a node that is waiting to join is alive but not ready', async () => {
  const [seed, peer, http] = await freePorts(3);
  const path = join(tmpdir(), 'kindred-that-nobody-adds');
  const text = `node: n4
join: [{ host: 127.0.0.1, peer_port: ${seed} }]
members: [{ id: n4, host: 127.0.0.1, peer_port: ${peer}, http_port: ${http} }]
storage: { path: ${path} }
`;
  const { config } = parseConfig({ file: { name: 'n4.yaml', text } });
  const givenUp = Promise.withResolvers();
  const joining = joinCluster(config, { log: silentLogger(), openHttpPort: startHttp }, givenUp.promise);
  const ask = (what: string) => fetch(`http://127.0.0.1:${http}/${what}`).catch(() => undefined);
  await expect.poll(async () => (await ask('healthz'))?.status).toBe(200);
  const ready = await ask('readyz');
  expect([ready?.status, await ready?.text()]).toEqual([
    503,
    'not ready: the node is waiting to be added to the cluster\n',
  ]);
  expect((await ask('metrics'))?.status).toBe(200);
  givenUp.resolve(undefined);
  await expect(joining).rejects.toMatchObject({ name: 'JoinAbortedError' });
  expect(await ask('healthz')).toBeUndefined();
});
