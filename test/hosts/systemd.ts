/** Follows deploying.md under the real systemd. The cluster has one node, so that no other replica can hide a lost write. */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { Client } from '../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../src/env/async.ts';
import { pageBytes, pageNumberBytes } from '../../src/storage/engines/rocksdb/log-pages.ts';
import { Guest, guestTimeoutMs } from './guest.ts';
import { Guide } from './guide.ts';
import { getText, Host, ready } from './host.ts';
import { beginSuite, endSuite, eventually, step } from './suite.ts';

beginSuite();
const deploying = new Guide('operating/deploying.md');
const guest = new Guest();
// The guide also gives these two hosts to the scheduler. They refuse its connections.
for (const number of [2, 3]) new Host(`db${number}`, number);

/** Is 0 without `--power-cuts`. */
const repeatedCuts = Number(process.env['POWER_CUTS'] ?? 0);
/** Values of 2 KiB or more go to value files, so it takes smaller ones to fill the front log. */
const valueSizes = repeatedCuts > 0 ? [100, 1500, 1900, 1900, 3000] : [100, 3000, 60_000];
const store = '/var/lib/kindred/rocksdb';
const acknowledged: number[] = [];
let lastIndex = 0;
const bucketOf = (index: number): string => (index % 2 === 0 ? 'default' : 'strict');
const valueFor = (index: number): Buffer =>
  Buffer.alloc(valueSizes[index % valueSizes.length] as number, `${index},`);
const connect = (): Client => new Client(`kindred://${guest.address}`, { timeoutMs: 60_000, attempts: 10 });

/** Adds the journal to the error if a unit doesn't start. */
const start = (command: string): Promise<string> =>
  guest.run(`${command.trim()} || { journalctl --sync; journalctl -o cat -n 30; false; }`);

async function assertState(unit: string, expected: Readonly<Record<string, string>>): Promise<void> {
  const lines = await guest.run(`systemctl show --property ${Object.keys(expected).join()} ${unit}`);
  assert.deepEqual(Object.fromEntries(lines.split('\n').map((line) => line.split('='))), expected);
}

async function assertBothUnitsWork(): Promise<void> {
  // The boot has finished once both units have reported that they started. Other units of the guest may have failed.
  await guest.run('systemctl is-system-running --wait || true');
  for (const unit of ['kindred@n1', 'kindred-backup'])
    await assertState(unit, { ActiveState: 'active', NRestarts: '0' });
  await ready(guest);
  await eventually(async () => {
    const metrics = await getText(`http://${guest.address}:7900/metrics`);
    assert.match(metrics, /^kindred_backup_last_success_timestamp_seconds [1-9]/m);
  }, guestTimeoutMs);
}

/** Returns the number of writes that were in flight when the power was cut. */
async function cutPowerAfter(writes: number, concurrency: number): Promise<number> {
  const client = connect();
  const before = acknowledged.length;
  let cut: Promise<void> | undefined;
  let lastError: unknown;
  let inFlight = 0;
  let inFlightAtCut = 0;
  await forEachConcurrently(Array.from({ length: 5 * writes }), concurrency, async () => {
    if (cut !== undefined) return;
    const index = ++lastIndex;
    inFlight++;
    try {
      await client.put(bucketOf(index), `k${index}`, valueFor(index)).finally(() => inFlight--);
      if (acknowledged.push(index) !== before + writes) return;
      inFlightAtCut = inFlight;
      cut = guest.cutPower().then(() => client.close());
    } catch (error) {
      lastError = error;
    }
  });
  await (cut ?? Promise.reject(lastError));
  const buckets = new Set(acknowledged.slice(before).map(bucketOf));
  assert.equal(buckets.size, 2, `one bucket took no writes: ${lastError}`);
  return inFlightAtCut;
}

async function assertNoWriteIsLost(): Promise<void> {
  const client = connect();
  for (let from = 0; from < acknowledged.length; from += 200) {
    const indexes = acknowledged.slice(from, from + 200);
    const keys = indexes.map((index) => ({ bucket: bucketOf(index), key: `k${index}` }));
    const found = await eventually(async () => {
      const values: (Uint8Array | undefined)[] = [];
      for await (const item of client.batchGet(keys)) {
        if (item.kind === 'failed') throw item.error;
        if (item.answer.state === 'found') values[item.index] = item.answer.value.data;
      }
      return values;
    });
    const lost = indexes.filter((index, at) => !valueFor(index).equals(found[at] ?? new Uint8Array()));
    assert.deepEqual(lost, [], `these writes are lost: ${lost}`);
  }
  client.close();
}

/** Describes the files that a power cut has left. The node must not have started since. */
async function describeFrontLog(firstPage: number): Promise<string> {
  const keysIn = async (files: string): Promise<Set<string>> =>
    new Set((await guest.run(`cat ${store}/${files} | grep -aoE 'k[0-9]+' || true`)).split('\n'));
  const [front, behind] = [await keysIn('front-log'), await keysIn('*.log')];
  const dependent = acknowledged.filter((index) => front.has(`k${index}`) && !behind.has(`k${index}`));
  const pages = (await lastPage()) - firstPage;
  return `The front log took ${pages} pages, and has ${dependent.length} acknowledged writes that RocksDB's log lacks.`;
}

async function lastPage(): Promise<number> {
  const file = Buffer.from(await guest.run(`base64 ${store}/front-log`), 'base64');
  // A page's number follows its checksum.
  const numberOf = (_: unknown, slot: number): number =>
    file.readUIntBE(slot * pageBytes + 4, pageNumberBytes);
  return Math.max(...Array.from({ length: file.length / pageBytes }, numberOf));
}

await step('boot the guest', () => guest.powerOn());

await step("the node's unit fails with an invalid file, and starts with a valid one", async () => {
  await guest.run(`cat >shop-eu.yaml <<END
cluster: { id: shop-eu, partitions: 64 }
members: [{ id: n1, host: ${guest.address} }]
insecure: true
initial_cluster_state: standalone
storage: { path: /var/lib/kindred }
buckets: [{ name: strict, conflict_policy: linearizable }]
typo: 1
END`);
  await guest.run(deploying.block('cp deploy/systemd/kindred@'));
  const command = deploying.block('--now kindred@n1');
  await assert.rejects(start(command), /typo/);
  await assertState('kindred@n1', { ActiveState: 'failed', ExecMainStatus: '2', NRestarts: '0' });
  await guest.run('sed -i /typo/d /etc/kindred.yaml');
  await start(command);
  const client = connect();
  await eventually(() => client.put(bucketOf(0), 'k0', valueFor(0)));
  acknowledged.push(0);
  client.close();
});

if (repeatedCuts > 0) {
  // The node starts by hand, so that the test can read its files before the recovery changes them.
  await guest.run('systemctl disable kindred@n1; sync');
  for (let cut = 1; cut <= repeatedCuts; cut++)
    await step(`no acknowledged write is lost in power cut ${cut}`, async () => {
      const firstPage = await lastPage();
      const writes = (cut % 3 === 1 ? 1000 : 100) + randomInt(200);
      const inFlight = await cutPowerAfter(writes, 4);
      await guest.powerOn();
      const log = await describeFrontLog(firstPage);
      console.log(`${acknowledged.length} writes are acknowledged, and ${inFlight} were in flight. ${log}`);
      await start('systemctl start kindred@n1');
      await ready(guest);
      await assertNoWriteIsLost();
      await assertState('kindred@n1', { ActiveState: 'active', NRestarts: '0' });
    });
  endSuite();
}

await step("the scheduler's unit fails with an invalid setting, and makes a backup without it", async () => {
  await guest.run(deploying.block('cp deploy/systemd/kindred-backup'));
  const command = deploying.inline('--now kindred-backup');
  await assert.rejects(start(`echo EVERY=often >>/etc/kindred-backup.env; ${command}`), /--every/);
  await start(`sed -i 's/^EVERY.*/METRICS_PORT=0.0.0.0:7900/' /etc/kindred-backup.env; ${command}`);
  await assertBothUnitsWork();
});

await step('a reboot stops both units cleanly, and starts them again', async () => {
  await guest.reboot();
  await assertBothUnitsWork();
  for (const unit of ['kindred@n1', 'kindred-backup'])
    assert.match(
      await guest.run(`journalctl -b -1 -o cat -u ${unit}`),
      /\bstopped\b.*Deactivated successfully/s,
    );
});

await step('cut the power under writes', () => cutPowerAfter(300, 16));

await step('both units start again, and no acknowledged write is lost', async () => {
  await guest.powerOn();
  await assertBothUnitsWork();
  await assertNoWriteIsLost();
});
endSuite();
