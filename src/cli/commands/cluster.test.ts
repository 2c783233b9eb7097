/** Tests `kindred cluster` against a real client port, with scripted membership changes. */

import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { FakeAdministration, startClusterPort } from '../../../test/support/fakes/fake-administration.ts';
import { nodeId } from '../../core/identity.ts';
import { ChangeProgress } from '../../gen/kindred/peer/v1/peer.ts';
import { runKindred } from '../program.ts';

let administration: FakeAdministration;
let port: Awaited<ReturnType<typeof startClusterPort>>;

beforeEach(async () => {
  administration = new FakeAdministration();
  port = await startClusterPort(administration);
});

afterEach(() => port.close());

const run = (...args: readonly string[]) => kindred('cluster', ...args);

async function kindred(...args: readonly string[]) {
  const said = { out: '', err: '' };
  const code = await runKindred(
    args,
    {
      stdin: new PassThrough(),
      out: (text) => {
        said.out += String(text);
      },
      err: (text) => {
        said.err += text;
      },
      outIsTerminal: false,
      errIsTerminal: false,
      columns: 100,
      environment: { KINDRED_ENDPOINT: port.address },
    },
    { version: '1' },
  );
  return { code, ...said };
}

/** Returns a replacement for `status` that runs `step` right after it has read the status. */
function statusBefore(step: () => unknown): FakeAdministration['status'] {
  return async () => {
    const status = await FakeAdministration.prototype.status.call(administration);
    await step();
    return status;
  };
}

test('adding a node: status lists it, plan shows what moves, and apply starts the change', async () => {
  const before = await run('status');
  expect(before.code).toBe(0);
  expect(before.out).toContain('cluster shop-eu, map version 1: no change is under way\n');
  expect(before.out).toMatch(/^n1 +member +127\.0\.0\.1:7401 +n1 +1 +100\.0% +-$/m);
  expect(before.out).toMatch(/^n4 +waiting /m);
  expect(before.out).toContain('n4 is waiting to join. To add it: kindred cluster plan --add n4\n');

  const planned = await run('plan', '--add', 'n4');
  expect(planned.code).toBe(0);
  expect(planned.out).toMatch(/^plan 7f3a00, for map version 1: moves \d+ of 192 partition replicas\n/);
  expect(planned.out).toMatch(/^n4 +0 +(\d+) +\1$/m);
  expect(planned.err).toBe('To apply it: kindred cluster apply 7f3a00 --watch\n');

  const applied = await run('apply', '7f3a00');
  expect([applied.code, applied.out]).toEqual([0, 'map version 2: started the change\n']);
  expect(applied.err).toContain('kindred cluster status --watch');
  administration.progress = new Map([
    ['n4', ChangeProgress.create({ partitions: 48, partitionsDone: 12, records: 5, bytes: 31_400_000 })],
  ]);
  administration.change = { state: 'running', mapVersion: 2, durationMs: 60_000 };
  administration.waitsFor = ['n3 is down: start it'];
  const during = await run('status');
  expect(during.out).toContain('map 2: copying, 25%, 31 MB, 3m left; n3 is down: start it\n');
  expect(during.out).toMatch(/^n4 +joining .* 12 of 48 partitions, 31 MB$/m);
});

test('status lists unresponsive members and how to replace them', async () => {
  administration.silent = [nodeId('n2')];
  const { out } = await run('status');
  expect(out).toMatch(/^n2 +member, failed +127/m);
  expect(out).toContain(
    'n2 is not responding. If it will never come back: kindred cluster plan --replace n2=n4 --lost n2\n',
  );
  const json = JSON.parse((await run('status', '--json')).out);
  expect(json.members.map(({ liveness }: { liveness: string | null }) => liveness)).toEqual([
    'up',
    'failed',
    'up',
    null,
    null,
  ]);
});

test('--watch ends with the change, and its exit code reflects the result', async () => {
  await run('plan', '--add', 'n4');
  const watching = run('apply', '7f3a00', '--watch');
  await expect.poll(() => administration.layout.version).toBe(2);
  administration.finish();
  expect(await watching).toMatchObject({ code: 0, out: 'map version 3: the change is done (took 1m 5s)\n' });

  await run('plan', '--remove', 'n4');
  await run('apply', '7f3a01');
  const again = run('status', '--watch', '--json');
  await administration.abort();
  const { code, out } = await again;
  expect(code).toBe(1);
  expect(JSON.parse(out)).toMatchObject({
    mapNumber: 5,
    change: { state: 'aborted', step: null, durationMs: 5_000 },
  });
});

test.each([
  ['in the cleanup phase', { state: 'done', mapVersion: 3, durationMs: 5_000 }],
  ['after the end', undefined],
] as const)('--watch reports an abort although the node has restarted %s', async (_, observed) => {
  await run('plan', '--replace', 'n3=n4');
  const status = administration.status.bind(administration);
  vi.spyOn(administration, 'status').mockImplementationOnce(async () => {
    const copying = await status();
    await administration.abort();
    administration.change = observed;
    return copying;
  });
  const { code, out } = await run('apply', '7f3a00', '--watch');
  expect([code, out]).toEqual([1, expect.stringContaining('the change was taken back')]);
});

test.each([
  { command: 'cluster plan --weight n1=2', isAborted: true },
  { command: 'cluster plan --weight n1=2', isAborted: false },
  { command: 'cluster plan --zone n1=rack-a', isAborted: true },
  { command: 'cluster plan --zone n1=rack-a', isAborted: false },
  { command: 'bucket update default --replication 2', isAborted: true },
  { command: 'bucket update default --replication 2', isAborted: false },
])(
  '--watch reports the outcome of $command although the node restarts in the cleanup phase (aborted: $isAborted)',
  async ({ command, isAborted }) => {
    await kindred(...command.split(' '));
    if (command.startsWith('cluster')) await run('apply', '7f3a00');
    const { present: before, change } = administration.layout.map;
    const after = change?.other ?? expect.unreachable();
    const [present, other] = isAborted ? [before, after] : [after, before];
    vi.spyOn(administration, 'status')
      .mockImplementationOnce(statusBefore(() => administration.decide(present, { step: 'cleanup', other })))
      .mockImplementationOnce(
        statusBefore(() => {
          administration.decide(present, undefined);
          administration.change = { state: 'done', mapVersion: 4, durationMs: 5_000 };
        }),
      );
    const { code, out } = await run('status', '--watch');
    expect([code, out]).toEqual(
      isAborted ? [1, expect.stringContaining('was taken back')] : [0, expect.stringContaining('is done')],
    );
  },
);

test("apply --watch doesn't report success if another plan has replaced its plan", async () => {
  await run('plan', '--add', 'n4');
  await run('plan', '--add', 'n5');
  vi.spyOn(administration, 'status')
    .mockImplementationOnce(statusBefore(() => administration.apply('7f3a01')))
    .mockImplementationOnce(statusBefore(() => administration.finish()));
  const { code, out } = await run('apply', '7f3a00', '--watch');
  expect([code, out]).toEqual([1, expect.stringContaining('the change was taken back')]);
});

test('every option of a plan reaches the cluster, and can be repeated', async () => {
  const { code, out } = await run(
    ...['plan', '--json', '--add', 'n4', '--replace', 'n2=n5', '--lost', 'n2'],
    ...['--weight', 'n1=2', '--weight', 'n3=0.5', '--zone', 'n1=rack-b'],
  );
  expect(code).toBe(0);
  expect(administration.wishes[0]).toEqual({
    add: ['n4'],
    remove: [],
    replace: [['n2', 'n5']],
    weights: { n1: 2, n3: 0.5 },
    zones: { n1: 'rack-b' },
    lost: ['n2'],
  });
  expect(JSON.parse(out)).toMatchObject({
    plan: { id: '7f3a00', mapNumber: 1, members: [{ id: 'n1' }, {}, {}, {}, {}] },
  });
});

test.each([
  [['plan'], 'specify a change'],
  [['plan', '--weight', 'n1=heavy'], 'the weight must be a number'],
  [['plan', '--lost'], '--lost needs the ID of a member'],
  [['plan', '--copies', 'eu=3'], 'such as carts:eu=3,us=3'],
  [['plan', '--copies', 'carts:eu=3,eu=2'], 'list each region once'],
  [['plan', '--copies', 'carts:eu=3', '--copies', 'carts:us=3'], 'is listed twice'],
  [['plan', '--replace', 'n2'], 'It must have the form old=new'],
  [['apply'], "missing required argument 'plan'"],
  [['grow'], "unknown command 'grow'"],
])('rejects %j before sending anything', async (args, message) => {
  const { code, err } = await run(...args);
  expect(code).toBe(2);
  expect(err).toContain(message);
  expect(administration.wishes).toEqual([]);
});

test('prints a rejection from the cluster without adding advice', async () => {
  const wrong = await run('plan', '--remove', 'n9');
  expect(wrong.code).toBe(1);
  expect(wrong.err).toMatch(
    /^error: n9 is not a member; the members are n1, n2, n3 \[INVALID_ARGUMENT.*\]\n$/,
  );
  const early = await run('apply', 'abcdef');
  expect(early.code).toBe(1);
  expect(early.err).toMatch(
    /^error: no plan abcdef is known \[FAILED_PRECONDITION; .*\]\n {2}outcome: NOT APPLIED/,
  );
  expect(early.err).not.toContain('what to do');
});

test('the exit code and the advice reflect an unknown outcome', async () => {
  const reason = 'n2 and n3 did not respond';
  administration.rejection = { kind: 'rejected', cause: 'unreachable', mayFollow: true, reason };
  const { code, err } = await run('abort');
  expect(code).toBe(3);
  expect(err).toContain('what to do: check whether the change has started: kindred cluster status\n');
});

test('abort reverts the change', async () => {
  await run('plan', '--add', 'n4');
  await run('apply', '7f3a00');
  expect(await run('abort', '--lost', 'n4')).toMatchObject({
    code: 0,
    out: 'map version 3: aborting the change\n',
  });
  expect(administration.lost).toEqual(['n4']);
  expect((await run('status')).out).toContain('map version 3: the change was taken back (took 5s)\n');
});

test("abort doesn't claim to revert a change that is in its cleanup phase", async () => {
  const { present } = administration.layout.map;
  administration.decide(present, { step: 'cleanup', other: present });
  expect((await run('abort', '--lost', 'n3')).out).toContain("can't be aborted, and will finish without n3");
});

test('export prints a configuration file', async () => {
  const { out } = await run('export');
  expect(parse(out)).toMatchObject({
    cluster: { id: 'shop-eu', replication: 3 },
    members: [{ id: 'n1', client_port: 7401 }, {}, {}],
  });
  expect(JSON.parse((await run('export', '--json')).out)).toEqual(parse(out));
});

test('a bucket is created and changed while the cluster runs', async () => {
  const created = await kindred(
    'bucket',
    'create',
    'sessions',
    '--set',
    'ttl_ms=1800000',
    '-s',
    'blind_write=reject',
  );
  expect(created).toMatchObject({ code: 0, out: 'created bucket sessions\n', err: '' });
  expect(administration.layout.buckets.get('sessions')).toMatchObject({
    ttlMs: 1_800_000,
    blindWrite: 'reject',
  });
  const changed = await kindred('bucket', 'update', 'sessions', '--set', 'ttl_ms=', '--json');
  expect(changed).toMatchObject({ code: 0, out: '{"mapNumber":3,"isCopied":false}\n' });
  expect(administration.layout.buckets.get('sessions')?.ttlMs).toBeUndefined();
  expect((await kindred('bucket', 'update', 'sessions', '--set', 'ttl_ms')).code).toBe(2);
});

test('a new replication factor is reported, shown by status, and watched like a membership change', {
  tags: 'gate',
}, async () => {
  const begun = await kindred('bucket', 'update', 'default', '--replication', '2');
  expect(begun).toMatchObject({
    code: 0,
    out: 'map version 2: changing the replication factor of bucket default\n',
  });
  expect(begun.err).toContain('kindred cluster status --watch');
  expect((await run('status')).out).toContain(
    'bucket default: changing the replication factor from 3 to 2\n',
  );
  administration.finish();
  const watching = kindred('bucket', 'update', 'default', '--replication', '3', '--watch');
  await expect.poll(() => administration.layout.step).toBe('copy');
  administration.finish();
  expect(await watching).toMatchObject({ code: 0, out: 'map version 5: the change is done (took 1m 5s)\n' });
  const wrong = await kindred('bucket', 'update', 'default', '--replication', '4');
  expect(wrong).toMatchObject({
    code: 1,
    err: expect.stringContaining('at least 4 members, but the cluster has 3; add members first'),
  });
});

test('deleting a bucket requires --confirm, and the default bucket cannot be deleted', async () => {
  await kindred('bucket', 'create', 'sessions');
  const unsure = await kindred('bucket', 'delete', 'sessions');
  expect(unsure.code).toBe(2);
  expect(unsure.err).toContain('To confirm: kindred bucket delete sessions --confirm sessions');
  expect(administration.layout.buckets.has('sessions')).toBe(true);
  const deleted = await kindred('bucket', 'delete', 'sessions', '--confirm', 'sessions');
  expect(deleted).toMatchObject({ code: 0, out: 'deleted bucket sessions\n' });
  expect(administration.layout.buckets.has('sessions')).toBe(false);
  expect((await run('status')).out).toContain('bucket sessions was deleted: you can reuse the name after');
  expect(JSON.parse((await run('status', '--json')).out)).toMatchObject({ droppedBuckets: ['sessions'] });
  const again = await kindred('bucket', 'create', 'sessions');
  expect(again).toMatchObject({
    code: 1,
    err: expect.stringContaining('members are still removing its keys'),
  });
  const wrong = await kindred('bucket', 'delete', 'default', '--confirm', 'default');
  expect(wrong).toMatchObject({
    code: 1,
    err: expect.stringContaining('the default bucket cannot be deleted'),
  });
});

test('recover reports the remaining replicas and how to replace the lost members', async () => {
  const unsure = await run('recover', '--lost', 'n2,n3');
  expect([unsure.code, unsure.err]).toEqual([1, expect.stringContaining('add --confirm shop-eu')]);
  const { code, out, err } = await run('recover', '--lost', 'n2,n3', '--confirm', 'shop-eu');
  expect([code, administration.lost]).toEqual([0, ['n2', 'n3']]);
  expect(out).toBe(
    'map version 2000000: the only voter is now n1\n! only one replica remains for 64 of 64 partitions in buckets with replication factor 3\n',
  );
  expect(err).toContain('kindred cluster plan --lost n2,n3 --replace n2=NEW --replace n3=NEW\n');
  const json = await run('recover', '--lost', 'n1,n2,n3', '--confirm', 'shop-eu', '--json');
  expect(JSON.parse(json.out)).toEqual({
    mapNumber: 3_000_000,
    deciders: ['n1'],
    copies: 3,
    partitions: 64,
    partitionsWithOneCopy: 0,
    partitionsWithoutCopy: 64,
  });
});
