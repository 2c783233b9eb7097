/** Runs one cluster with host names, shards and two regions through network faults, while all five clients write with their defaults. */

import assert from 'node:assert/strict';
import { Application, clientLanguages } from './application.ts';
import { Host, ready } from './host.ts';
import { Load } from './load.ts';
import { drop, heal } from './network.ts';
import { beginSuite, endSuite, eventually, step } from './suite.ts';

beginSuite();
const machines = [1, 2, 3, 4].map((number) => new Host(`db${number}`, number));
const [, , db3] = machines as [Host, Host, Host, Host];
const nameServers = [new Host('ns1', 51), new Host('ns2', 52)];
const app = new Host('app', 8);
const appInUs = new Host('app-us', 7);
const desk = new Host('desk', 9);

const configuration = `
cluster: { id: shop, partitions: 256 }
insecure: true
storage: { path: /var/lib/kindred }
members:
  - { id: n1, host: db1.shop.test, region: eu }
  - { id: n2, host: db2.shop.test, region: eu }
  - { id: n3, host: db3.shop.test, region: eu, shards: 2 }
  - { id: n4, host: db4.shop.test, region: us }
buckets:
  - { name: default, copies: { eu: 3, us: 1 }, read_level: local-quorum, write_level: local-quorum }
  - { name: strict, copies: { eu: 3 }, conflict_policy: linearizable }
`;
const url = `kindred://${machines.map(({ name }) => `${name}.shop.test`).join()}?region=eu`;
const allNodes = '{ db1, db2, db3, db4 }';

const start = (machine: Host): Promise<void> =>
  machine.serve(`kindred server --config shop.yaml --node ${machine.name.replace('db', 'n')}`);

function between(one: string, other: string, condition = ''): string[] {
  return [`iifname ${one} oifname ${other} ${condition}`, `iifname ${other} oifname ${one} ${condition}`];
}

async function statusReports(problem: RegExp): Promise<void> {
  await eventually(async () => assert.match((await desk.attempt('kindred status')).output, problem));
}

await step('start the cluster', async () => {
  const records = machines.map(({ name, address }) => `--host-record=${name}.shop.test,${address}`);
  for (const server of nameServers)
    server.spawn(`dnsmasq --no-daemon -C /dev/null --no-resolv --no-hosts --local=/#/ ${records.join(' ')}`);
  for (const host of [...machines, app, appInUs]) {
    host.write('/etc/resolv.conf', nameServers.map(({ address }) => `nameserver ${address}\n`).join(''));
    host.write('shop.yaml', configuration);
  }
  // The operator's host can't resolve the members' names, so it reaches only its endpoint.
  desk.write('.profile', 'export KINDRED_ENDPOINT=10.0.0.1:7400\n');
  await eventually(() => app.run('getent hosts db1.shop.test'));
  await Promise.all(machines.map(start));
  await desk.run('kindred cluster init');
  await ready(...machines);
});

const applications = await Promise.all(
  clientLanguages.map((language) => Application.start(app, language, { url })),
);
const load = new Load(applications, ['default', 'strict']);

/** After `cause` has run and the network has healed, every node and client must recover without a restart. */
async function fault(name: string, cause: () => Promise<void>): Promise<void> {
  await step(name, async () => {
    await cause();
    heal();
    await ready(...machines);
    await load.succeeds(3);
  });
  console.log(`           So far, ${load.summary}.`);
}

/** Each client must get back to a series of rounds without errors while these packets are dropped. */
async function keepsServing(...matches: readonly string[]): Promise<void> {
  drop(...matches);
  await load.succeeds(20);
}

await step('all five clients write', () => load.succeeds(5));
await fault('every link loses 5% of its packets', () => keepsServing('numgen random mod 100 lt 5'));
await fault('one machine loses 30% of what it sends', () =>
  keepsServing('iifname db3 numgen random mod 100 lt 30'),
);
await fault('one link is cut in one direction', () => keepsServing('iifname db1 oifname db2'));

await fault('one machine reaches only its clients', async () => {
  await keepsServing(`iifname db2 oifname ${allNodes}`);
  await statusReports(/^!.*\bn2\b/m);
});

await fault(
  'large packets between one machine and its peers vanish, and its clients go elsewhere',
  async () => {
    await keepsServing(...between('db3', allNodes, 'meta length gt 1400'));
    const requests = async (): Promise<number> =>
      (await db3.metrics()).sum('kindred_requests_total', { bucket: 'default' });
    assert.ok((await requests()) > 0, 'the clients have never used n3');
    await eventually(async () => {
      const before = await requests();
      await load.succeeds(8);
      assert.equal((await requests()) - before, 0, 'the clients still send requests to n3');
    });
    await statusReports(/^!.*\bn3\b.*MTU/m);
  },
);

const inUs = await Application.start(appInUs, 'typescript', {
  url: 'kindred://db4.shop.test?region=us',
  timeoutMs: 60_000,
});
const loadInUs = new Load([inUs], ['default']);
await fault('the regions are cut off from each other, and both take writes', async () => {
  await Promise.all([keepsServing(...between('db4', allNodes)), loadInUs.succeeds(20)]);
  await statusReports(/^!.*\b(n4|us)\b/m);
  await loadInUs.stop();
});

await fault('a machine reboots without closing its connections', async () => {
  await db3.powerOff();
  await load.succeeds(5);
  db3.powerOn();
  await start(db3);
});

await fault('all peer links break while DNS is silent, and only the second DNS server returns', async () => {
  drop('oifname { ns1, ns2 }', ...between(allNodes, allNodes));
  await statusReports(/the DNS lookup of db/);
  drop('oifname ns1');
  await ready(...machines);
  await load.succeeds(5);
});

await fault('the firewalls forget their connections', async () => {
  // This firewall drops the packets of a connection that it hasn't seen begin.
  const firewall = `nft 'add table inet wall; add chain inet wall input { type filter hook input priority 0; }'
    nft add rule inet wall input iifname eth0 ct state invalid drop
    sysctl net.netfilter.nf_conntrack_tcp_loose=0
    conntrack --flush`;
  await Promise.all(machines.map((machine) => machine.run(firewall)));
  await load.succeeds(20);
});
await load.stop();

await step('the commands work from a host that reaches only its endpoint', async () => {
  drop('iifname desk oifname != db1', 'iifname desk tcp dport != 7400');
  await eventually(() => desk.run('kindred status'));
  await desk.run(`kindred put cart milk; kindred inspect cart; kindred locate cart; kindred top; kindred cluster status
    kindred region wait us; kindred region wait eu; kindred repair --watch; kindred divergence --sample 100
    kindred backup --repo backups --no-encryption`);
});

await step('both regions have every acknowledged write, and no shard was restarted', async () => {
  const inEu = await Application.start(app, 'go', { url, timeoutMs: 60_000, attempts: 20 });
  for (const reader of [inEu, inUs])
    for (const each of [load, loadInUs]) await each.assertNothingLost(reader);
  assert.doesNotMatch(await db3.run('cat /var/log/server.log'), /restarting it/);
  await Promise.all(machines.map((machine) => machine.stop()));
});
endSuite();
