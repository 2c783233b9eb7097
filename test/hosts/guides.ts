/** Follows four operating guides in order, with their own commands, files, addresses and ports. The operator works on the host `desk`. */

import assert from 'node:assert/strict';
import { appendFileSync, cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../tools/command.ts';
import { Bindings, mismatch, transcriptOf } from '../support/docs/transcript.ts';
import { Guide } from './guide.ts';
import { Host, ready } from './host.ts';
import { beginSuite, endSuite, eventually, step } from './suite.ts';

beginSuite();
const running = new Guide('operating/running.md');
const security = new Guide('operating/security.md');
const growing = new Guide('operating/growing.md');
const deploying = new Guide('operating/deploying.md');
const machines = [1, 2, 3, 4, 5].map((number) => new Host(`db${number}`, number));
const [db1, db2, db3, db4, db5] = machines as [Host, Host, Host, Host, Host];
const vault = new Host('vault', 7);
const laptop = new Host('laptop', 8);
const desk = new Host('desk', 9);

const linesOf = (block: string): string[] => block.trim().split('\n');
const setVariables = (command: string): void => appendFileSync(desk.path('.profile'), `${command}\n`);

function configure(section: string): void {
  for (const machine of machines) appendFileSync(machine.path('shop-eu.yaml'), section);
}

/** Starts each server on the machine that the line's comment names. */
async function serve(block: string): Promise<void> {
  for (const line of linesOf(block)) {
    const machine = machines.find(({ address }) => line.endsWith(`# on ${address}`));
    await (machine ?? assert.fail(`"${line}" names no machine`)).serve(line);
  }
}

/** Runs the commands of a console block, and compares their output with it. Only a plan's ID comes from the run instead of the page. */
async function follow(block: string): Promise<void> {
  const bindings = new Bindings();
  for (const { command, expected } of transcriptOf(`\`\`\`console\n${block}\`\`\``)) {
    const check = async (): Promise<void> => {
      const output = await desk.run(`${bindings.apply(command)} 2>&1`);
      const found = bindings.copy();
      const problem = mismatch(expected, output, found);
      assert.ok(problem === undefined, `${command}: ${problem}\n${output}`);
      bindings.replaceWith(found);
    };
    if (command.startsWith('export ')) setVariables(command);
    // These commands change nothing, and the nodes need time to notice that a peer has come or gone.
    else if (/^kindred (status|cluster (status|plan))/.test(command)) await eventually(check);
    else await check();
  }
}

function copyCertificates(name: string, host: Host, directory = '/etc/kindred'): void {
  for (const file of ['ca.crt', `${name}.crt`, `${name}.key`])
    cpSync(desk.path(`certs/${file}`), host.path(`${directory}/${file}`));
}

async function installUnit(host: Host, unit: string): Promise<void> {
  cpSync(join(root, 'deploy'), host.path('deploy'), { recursive: true });
  await host.run(deploying.block(`cp deploy/systemd/${unit}`));
}

await step('running.md: start three nodes', async () => {
  const file = running.block('id: shop-eu');
  assert.ok(file.includes(security.block('tls:')), 'running.md and security.md differ in their tls sections');
  db1.write('open.yaml', file.replace(security.block('tls:'), ''));
  await assert.rejects(db1.run('kindred server --config open.yaml --node n1'), /without TLS.*--insecure/);
  configure(file);
  desk.write('shop-eu.yaml', file);
  const [create, variables] = linesOf(running.block('certs init')) as [string, string];
  assert.equal(create, security.block('certs init').trim());
  await desk.run(create);
  setVariables(variables);
  for (const [index, machine] of [db1, db2, db3].entries()) copyCertificates(`n${index + 1}`, machine);
  await serve(running.block('--node n1'));
  await follow(running.block('$ kindred cluster init'));
  await ready(db1, db2, db3);
  await desk.run(running.inline('cluster plan --zone'));
});

await step('running.md and growing.md: try it on one computer', async () => {
  laptop.write('trial.yaml', running.block('id: dev'));
  await laptop.serve(running.block('--config trial.yaml'));
  await laptop.run(running.inline('kindred cluster init'));
  await eventually(async () => assert.match(await laptop.run('kindred status'), /3 of 3 nodes up/));
  await laptop.serve(growing.block('--config trial.yaml'));
  await eventually(() => laptop.run('kindred cluster plan --add n4'));
  await laptop.stop();
});

await step('running.md and regions.md: the files for 48 shards and for two regions are valid', async () => {
  const members = async (file: string, command: string): Promise<{ shards?: number }[]> => {
    laptop.write('shop-eu.yaml', file);
    // A warning would make the output invalid JSON.
    return JSON.parse(await laptop.run(`${command} --print-config 2>&1`)).members;
  };
  const large = await members(running.block('shards: 16'), running.inline('--node a'));
  assert.deepEqual(
    large.map(({ shards }) => shards),
    [16, 16, 16],
  );
  const regions = new Guide('operating/regions.md').block('region: us');
  assert.equal((await members(regions, 'kindred server --config shop-eu.yaml --node u1')).length, 6);
});

await step('security.md: connect with a certificate, and enable the HTTP API', async () => {
  const founders = [db1, db2, db3];
  configure(security.block('http:'));
  await Promise.all(founders.map((machine) => machine.stop()));
  await serve(running.block('--node n1'));
  await ready(...founders);
  const status = await eventually(() => desk.run(security.block('kindred status')));
  assert.match(status, /3 of 3 nodes up.*certificate/s);
  await assert.rejects(desk.run('unset BASH_ENV KINDRED_CERT KINDRED_KEY; kindred get cart'), /certificate/);
  await assert.rejects(desk.run('curl -fsS --cacert certs/ca.crt https://10.0.0.1:7600/metrics'), /403/);
  await desk.run(security.block('grpcurl'));
  const browse = (origin: string): Promise<string> =>
    desk.run(`curl -fsS --cacert certs/ca.crt --cert certs/admin.crt --key certs/admin.key --json {} \
      -H 'Host: kindred.example.com' -H 'Origin: ${origin}' https://10.0.0.1:7600/kindred.v1.AccessService/WhoAmI`);
  await browse('https://shop.example.com');
  await assert.rejects(browse('https://other.example.com'), /403/);
});

await step('security.md: renew a certificate', async () => {
  await desk.run(security.block('--force'));
  copyCertificates('n1', db1);
  await eventually(() => db1.run('grep "loaded new certificates" /var/log/server.log'));
});

await step('growing.md: add a node', async () => {
  await desk.run(growing.inline('certs node n4'));
  copyCertificates('n4', db4);
  await serve(growing.block('n4@10.0.0.4'));
  await follow(growing.block('--add n4'));
});

await step('growing.md: replace a dead node', async () => {
  await db2.powerOff();
  await desk.run('kindred certs node n5 --host 10.0.0.5');
  copyCertificates('n5', db5);
  await serve(growing.block('n5@10.0.0.5'));
  await follow(growing.block('--lost n2'));
});

await step('nodes.md: remove a node', async () => {
  await follow(new Guide('reference/nodes.md').block('$ kindred cluster plan --remove n4'));
  await eventually(() => assert.ok(!db4.isServing, 'n4 has not exited'));
  await db4.stop();
});

await step("deploying.md: the node's unit starts only if its configuration is right", async () => {
  await installUnit(db1, 'kindred@');
  await db1.stop();
  const start = deploying.block('--now kindred@n1');
  await assert.rejects(db1.run(start), /\/etc\/kindred\/\w+\.(crt|key)/);
  await db1.run(deploying.inline('chown -R kindred'));
  await db1.run(start);
  await ready(db1, db3, db5);
});

await step('deploying.md: add a node under its unit', async () => {
  await db4.run('rm -r /var/lib/kindred');
  await installUnit(db4, 'kindred@');
  await db4.run(deploying.inline('chown -R kindred'));
  await db4.run(deploying.block('FLAGS=--join'));
  const plan = await eventually(() => desk.run('kindred cluster plan --add n4'));
  await desk.run(`kindred cluster apply ${/^plan (\w+)/.exec(plan)?.[1]} --watch`);
  await ready(db1, db3, db4, db5);
});

await step('deploying.md: schedule backups', async () => {
  await installUnit(vault, 'kindred-backup');
  await desk.run(deploying.inline('certs client backup'));
  copyCertificates('backup', vault, '/etc/kindred-backup');
  await vault.run(deploying.block('KINDRED_CERT='));
  const start = deploying.inline('--now kindred-backup');
  await assert.rejects(vault.run(`echo EVERY=often >>/etc/kindred-backup.env; ${start}`), /--every/);
  await vault.run(`sed -i 's/^EVERY.*/METRICS_PORT=0.0.0.0:7900/' /etc/kindred-backup.env; ${start}`);
  await eventually(async () => {
    const metrics = await vault.metrics(7900);
    assert.ok(metrics.sum('kindred_backup_last_success_timestamp_seconds') > 0, 'there is no backup');
    assert.equal(metrics.sum('kindred_backup_interval_seconds'), 3600);
  });
  await vault.run('systemctl stop kindred-backup');
});

await step('nodes.md: change the replication factor', async () => {
  await follow(new Guide('reference/nodes.md').block('$ kindred bucket update'));
  assert.equal(await desk.run('kindred get cart'), 'milk');
});

await step('access-control.md: generic gRPC tools authenticate with a certificate or a token', async () => {
  const file = readFileSync(db1.path('/etc/kindred.yaml'), 'utf8');
  db1.write('/etc/kindred.yaml', file.replace('certificates: required', 'certificates: optional'));
  await db1.run('systemctl stop kindred@n1; systemctl start kindred@n1');
  await ready(db1, db3, db4, db5);
  await desk.run('kindred access identity admin --role admin');
  setVariables(`export KINDRED_TOKEN=${await desk.run('kindred token create admin')}`);
  await desk.run('kindred access mode enforce');
  const commands = linesOf(
    security.block('grpcurl') + new Guide('operating/access-control.md').block('grpcurl'),
  );
  assert.equal(commands.length, 4);
  for (const [index, command] of commands.entries()) {
    assert.partialDeepStrictEqual(JSON.parse(await desk.run(command)), {
      identity: 'admin',
      roles: ['admin'],
    });
    const call = (method: string, message: object): Promise<string> =>
      desk.run(
        command
          .replace('AccessService/WhoAmI', `KeyValueService/${method}`)
          .replace(/^(grpcurl|buf curl)/, `$1 -d '${JSON.stringify(message)}'`),
      );
    const key = { key: btoa(`k${index}`) };
    const value = { data: btoa('hello') };
    await call('Put', { key, value });
    assert.partialDeepStrictEqual(JSON.parse(await call('Get', { key })), { versions: [{ value }] });
    const anonymous = command.replace(/ (-H "[^"]*"|--?cert \S+ --?key \S+)/, '');
    await assert.rejects(desk.run(anonymous.replace('WhoAmI', 'GetAccess')), /authentication is required/);
  }
});

// main.ts has run the first of these blocks, and the hosts have no Docker.
running.block('npm run archive');
deploying.block('docker build');
for (const { unusedBlocks } of [running, security, growing, deploying])
  assert.deepEqual([...unusedBlocks], []);
endSuite();
