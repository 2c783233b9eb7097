/** Transactions that commit in one round, and the entries that their leader leaves unfinished. */

import { expect, test, vi } from 'vitest';
import { roundOf } from '../../../src/core/cluster-map/stamp.ts';
import { isAwaitingVote } from '../../../src/core/cluster-map/voting-stores.ts';
import { nodeId } from '../../../src/core/identity.ts';
import type { JournalWrite } from '../../../src/core/linearizable/journal-entry.ts';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import { GetWriteOutcomeResponse_Outcome } from '../../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import type { HeldEntry } from '../../../src/storage/stores/journal-store.ts';
import { exportedValues } from '../../support/exported-values.ts';
import {
  add,
  atLeast,
  bank,
  check,
  key,
  put,
  withGeneratedId,
  withId,
} from '../../support/transaction-parts.ts';
import { clusterId } from '../world/node-config.ts';
import { keyPrefix } from '../world/simulated-disk.ts';
import { OpenWatch, rangeOf } from './harness/open-watch.ts';
import { collect, names, textOf, ttl, valuesOf } from './harness/requests.ts';
import { start as startRewound } from './harness/rewound-bucket.ts';
import { shortGrace } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';
import type { SimulatedNode } from './harness/simulated-node.ts';

const { STEP_JOURNAL, STEP_APPLY, STEP_FORGET } = AskOwner_Step;
const slow = { tags: 'slow' };
const both = { mutations: [add('a', 1), add('b', 1)] };
const first = { ...both, ...withGeneratedId(1) };
/** What a caller sends after it has taken the ID from an error. */
const again = { ...both, options: { requestId: first.options.requestId } };

let cluster: SimulatedCluster;
let leader: SimulatedNode;
let second: SimulatedNode;
let third: SimulatedNode;

const entriesOn = ({ server }: SimulatedNode) => server.parts.store.journal.all;
const journaledBy = ({ server }: SimulatedNode) => server.parts.metrics.linearizable.journaled.with().total;
const finished = () => cluster.until(() => cluster.running.flatMap(entriesOn).length === 0);
const holdRecovery = () => cluster.hold(({ call }) => call.$case === 'askOwner' && call.value.listsEntries);

function hold(step: AskOwner_Step, node?: SimulatedNode) {
  return cluster.hold(
    ({ call, to }) => call.$case === 'askOwner' && call.value.step === step && to === (node?.id ?? to),
  );
}

async function read({ keyValue }: SimulatedNode): Promise<string[]> {
  return (await keyValue.transactGet({ keys: [key('a'), key('b')] })).results.flatMap(valuesOf);
}

/** Acknowledges a transaction whose records no store has. */
async function commitOnlyEntry(request: object = first): Promise<void> {
  leader.rarePaths['entry-abandoned'] = 100;
  expect(await leader.keyValue.transact(request)).toMatchObject({ applied: true, replayed: false });
  leader.rarePaths['entry-abandoned'] = 0;
  expect(cluster.holders('bank:a')).toEqual([]);
}

/** Kills the leader when only its own disk has an entry. */
async function dieBeforeCommit(): Promise<void> {
  const entry = hold(STEP_JOURNAL);
  const lost = expect(leader.keyValue.transact(first)).rejects.toThrow('UNAVAILABLE');
  await cluster.until(entry.hasCaught);
  await cluster.advance(50);
  await cluster.kill(leader.id);
  entry.release();
  await lost;
}

function corruptFirstKey(node: SimulatedNode): void {
  node.rarePaths['record-cache-misses'] = 100;
  const isFirst = (engineKey: Uint8Array) => textOf(engineKey).endsWith('\0a');
  expect(node.disk.flipBits(1, keyPrefix.record, isFirst)).toEqual(['bank/a']);
}

async function start(options?: ClusterOptions): Promise<void> {
  cluster = await SimulatedCluster.start({ buckets: [bank], ...options });
  await cluster.advance(3_000);
  const { replicas } = await cluster.anyNode.topology.locate({ key: key('a') });
  [leader, second, third] = replicas.map((each) => cluster.node(each.nodeId)) as [
    SimulatedNode,
    SimulatedNode,
    SimulatedNode,
  ];
}

test('concurrent transactions on one key share entries, and see the results of the earlier ones', async () => {
  await start();
  await leader.keyValue.transact({ mutations: [add('a', 50)] });
  await cluster.advance(100);
  const order = { checks: [atLeast('a', 1)], mutations: [add('a', -1), add('b', 1)] };
  const results = await Promise.all(
    names(80).map((_, at) => second.keyValue.transact({ ...order, ...withGeneratedId(at) })),
  );
  expect(results.filter(({ applied }) => applied)).toHaveLength(50);
  expect(await read(third)).toEqual(['0', '50']);
  expect(journaledBy(second)).toBe(80);
  await finished();
});

const readers: Record<string, (node: SimulatedNode) => Promise<unknown[]>> = {
  get: async ({ id }) => [...(await cluster.get(id, 'bank:a')), ...(await cluster.get(id, 'bank:b'))],
  'consistent read': read,
  scan: async ({ keyValue }) =>
    (await collect(keyValue.scan({ range: { bucket: 'bank' } }))).flatMap(({ rows }) =>
      rows.map((row) => textOf(row.key?.key)),
    ),
  export: async ({ exports }) =>
    Object.keys(exportedValues(await collect(exports.export({ range: { bucket: 'bank' } })))),
  backup: async ({ exports }) =>
    Object.keys(
      exportedValues(await collect(exports.export({ range: { bucket: 'bank' }, wholeTransactions: true }))),
    ),
  watch: async (node) =>
    Object.keys((await OpenWatch.synced(node, { ...rangeOf('bank'), includeCurrent: true })).values),
  'watch of one key': async (node) => {
    const watches = ['a', 'b'].map((name) =>
      OpenWatch.synced(node, { target: { $case: 'key', value: key(name) }, includeCurrent: true }),
    );
    return (await Promise.all(watches)).flatMap(({ values }) =>
      Object.values(values).filter((value) => value === '1'),
    );
  },
};

test.for(Object.entries(readers))(
  'each %s sees an acknowledged transaction that is still in the journal',
  slow,
  async ([, keysOf]) => {
    await start();
    const entry = hold(STEP_JOURNAL, third);
    await commitOnlyEntry();
    expect(entry.hasCaught()).toBe(true);
    expect(await keysOf(third)).toHaveLength(2);
  },
);

test.for(['both followers', 'one follower'])('a frozen leader does not block an entry on %s', async (on) => {
  await start();
  if (on === 'one follower')
    cluster.hold(({ from, to, call }) => from === leader.id && to === third.id && call.$case === 'askOwner');
  hold(STEP_APPLY);
  await leader.keyValue.transact(first);
  leader.process.suspend();
  await Promise.all([second, third].map(({ keyValue }) => keyValue.transact(both)));
  expect(await read(third)).toEqual(['3', '3']);
});

test('an open watch reports a transaction whose leader has died', slow, async () => {
  await start();
  const watch = await OpenWatch.synced(third, rangeOf('bank'));
  await commitOnlyEntry();
  leader.kill();
  await watch.reports({ a: '1', b: '1' });
});

test(
  'an entry of many pieces survives a power failure of all nodes, and its TTL still ends',
  slow,
  async () => {
    await start();
    await commitOnlyEntry({ ...first, mutations: [put('a', 'x'.repeat(3_000), ttl(60)), put('b', '1')] });
    await cluster.powerOff(...cluster.ids);
    await cluster.start(...cluster.ids);
    expect(await read(third)).toEqual(['x'.repeat(3_000), '1']);
    await cluster.advance(61_000);
    expect(await read(third)).toEqual(['1']);
  },
);

test('an uncommitted entry is dropped after one of its keys has changed', slow, async () => {
  await start();
  await dieBeforeCommit();
  await cluster.put(second.id, 'bank:b', 'later');
  await cluster.kill(third.id);
  await cluster.start(leader.id);
  await finished();
  expect(await read(leader)).toEqual(['later']);
});

test('recovery stores no record until a majority has the entry', slow, async () => {
  await start();
  await dieBeforeCommit();
  await cluster.kill(third.id);
  const redo = hold(STEP_JOURNAL);
  await cluster.start(leader.id);
  await cluster.advance(1_000);
  expect(cluster.holders('bank:a')).toEqual([]);
  redo.release();
  await finished();
  expect(await read(second)).toEqual(['1', '1']);
});

test('an acceptor keeps an entry until both it and a majority have the records', slow, async () => {
  await start();
  const apply = hold(STEP_APPLY);
  await leader.keyValue.transact(first);
  await cluster.advance(20);
  second.server.parts.acceptor.forget(entriesOn(second)[0] as HeldEntry);
  await cluster.advance(20);
  expect(cluster.holders('bank:a')).toEqual([leader.id]);
  expect(cluster.nodes.flatMap(entriesOn)).toHaveLength(3);
  apply.release();
  await finished();
});

test(
  "an acceptor rejects an entry if it has promised a later ballot for any key's partition",
  slow,
  async () => {
    await start();
    const late = hold(STEP_JOURNAL, third);
    await commitOnlyEntry({ ...first, mutations: names(8).map((name) => add(name, 1)) });
    const { writes } = entriesOn(second)[0] as HeldEntry;
    const other = writes.find(({ partition }) => partition !== writes[0]?.partition) as JournalWrite;
    third.server.parts.acceptor.promise(other, {
      kind: 'promise',
      round: roundOf(other.stamp) + 1,
      leader: { store: 1, process: 1 },
    });
    holdRecovery();
    late.release();
    await cluster.advance(50);
    expect(entriesOn(third)).toEqual([]);
  },
);

test(
  'an acceptor that is cut off from the leader finishes its entry through a third node',
  slow,
  async () => {
    await start();
    hold(STEP_APPLY, third);
    hold(STEP_FORGET, third);
    await leader.keyValue.transact(first);
    await cluster.until(() => entriesOn(third).length > 0);
    cluster.separate([leader.id], [third.id]);
    await finished();
    expect(cluster.holders('bank:a')).toEqual(cluster.ids);
  },
);

test('the successor of a lost store votes only after the entries are finished', slow, async () => {
  await start();
  cluster.hold(
    ({ from, to, call }) =>
      from === leader.id && to === third.id && call.$case === 'askOwner' && !leader.process.restarts,
  );
  const recovery = holdRecovery();
  await commitOnlyEntry();
  await cluster.wipe(leader.id);
  leader.start();
  await cluster.advance(20_000);
  const isAwaiting = () => isAwaitingVote(third.server.parts.layout.map, nodeId(leader.id));
  expect(isAwaiting()).toBe(true);
  recovery.release();
  await cluster.until(() => !isAwaiting());
  await cluster.kill(second.id);
  expect(await read(third)).toEqual(['1', '1']);
});

test('a membership change that separates the keys of an entry waits for it', slow, async () => {
  await start();
  const recovery = holdRecovery();
  await commitOnlyEntry({ ...first, mutations: names(20).map((name) => add(name, 1)) });
  await Promise.all([
    cluster.change(second.id, { add: ['n4', 'n5'] }),
    cluster.advance(20_000).then(recovery.release),
  ]);
  const { results } = await third.keyValue.transactGet({ keys: names(20).map(key) });
  expect(results.flatMap(valuesOf)).toHaveLength(20);
});

test('the entry of a deleted bucket does not reach a new bucket of the same name', slow, async () => {
  await start();
  const recovery = holdRecovery();
  await commitOnlyEntry();
  await second.admin.deleteBucket({ name: bank.name });
  await cluster.eventually(() =>
    second.admin.createBucket({ name: bank.name, settings: { conflict_policy: 'linearizable' } }),
  );
  recovery.release();
  await cluster.advance(2_000);
  expect(await read(third)).toEqual([]);
});

test('a retry learns its outcome after many later writes and the death of the leader', slow, async () => {
  await start();
  const failing = { ...both, checks: [atLeast('b', 0), atLeast('a', 5)] };
  await leader.keyValue.transact(first);
  await leader.keyValue.transact({ ...failing, ...withGeneratedId(2) });
  // Each follower misses half of the writes, so neither has the whole history.
  for (const [half, { id }] of [second, third].entries()) {
    await cluster.kill(id);
    await Promise.all(
      names(150).map((_, at) =>
        leader.keyValue.transact({ ...both, ...withGeneratedId(10 + 150 * half + at) }),
      ),
    );
    await cluster.start(id);
  }
  expect(journaledBy(leader)).toBe(302);
  await cluster.kill(leader.id);
  const retry = (number: number, request = both) =>
    third.keyValue.transact({ ...request, ...withGeneratedId(number, true) });
  for (const number of [1, 80, 230])
    expect(await retry(number)).toMatchObject({ applied: true, replayed: true });
  expect(await retry(2, failing)).toMatchObject({ applied: false, failedCheck: 1, replayed: true });
  expect(await retry(3)).toMatchObject({ applied: true, replayed: false });
  expect(await read(third)).toEqual(['302', '302']);
});

test('a retry learns its outcome although a slow follower has missed many entries', slow, async () => {
  await start();
  let sent = 1;
  const run = async (count: number): Promise<void> => {
    await Promise.all(
      names(count).map(() => leader.keyValue.transact({ ...both, ...withGeneratedId(++sent) })),
    );
    await cluster.advance(50);
  };
  // The only gap of one follower lies between the two oldest gaps of the other.
  for (const node of [third, second, ...names(32).map(() => third)]) {
    const overload = vi
      .spyOn(node.server.parts.acceptor, 'response')
      .mockReturnValue({ outcome: { kind: 'busy' }, stored: undefined });
    await run(34);
    overload.mockRestore();
    await run(1);
  }
  await cluster.kill(leader.id);
  expect(await third.keyValue.transact(again)).toMatchObject({ applied: true, replayed: false });
});

const revisionsOf = async ({ keyValue }: SimulatedNode) =>
  (await keyValue.transactGet({ keys: [key('a'), key('b')] })).results.map(({ revision }) => revision);

/** Sends first attempts through a follower, and kills the leader when only the followers have their entry. */
async function loseResponses(...requests: readonly object[]) {
  await second.keyValue.transact({ ...both, ...withGeneratedId(9) });
  await finished();
  const entry = hold(STEP_JOURNAL);
  const responses = Promise.allSettled(requests.map((request) => second.keyValue.transact(request)));
  await cluster.until(entry.hasCaught);
  entry.release();
  leader.process.suspend();
  await cluster.advance(20);
  await cluster.kill(leader.id);
  return await responses;
}

test.for([
  ['a generated ID', first],
  ['no ID', both],
] as const)(
  'a transaction with %s returns its revisions although its leader dies before it responds',
  async ([, request]) => {
    await start();
    const [response] = await loseResponses(request);
    const revisions = await revisionsOf(third);
    expect(response).toMatchObject({ value: { applied: true, replayed: false, revisions } });
    expect(await read(third)).toEqual(['2', '2']);
  },
);

test('equal transactions without a request ID each commit in one round', async () => {
  await start();
  await Promise.all(names(5).map(() => second.keyValue.transact(both)));
  expect([journaledBy(second), await read(third)]).toEqual([5, ['5', '5']]);
});

test('a transaction commits in one round unless one of its keys takes over 4 KiB', async () => {
  await start();
  const small = (prefix: string) => names(99).map((name) => put(prefix + name, 'x'.repeat(3_000)));
  expect(await second.keyValue.transact({ mutations: small('a') })).toMatchObject({ applied: true });
  expect(journaledBy(second)).toBe(1);
  const mutations = [...small('b'), put('large', 'x'.repeat(4_100))];
  expect(await second.keyValue.transact({ mutations })).toMatchObject({ applied: true });
  expect(journaledBy(second)).toBe(1);
});

test('a first transaction whose revisions were overwritten and lost with its leader has an unknown outcome', async () => {
  await start();
  const overwrite = { mutations: [add('b', 1)], ...withGeneratedId(2) };
  expect(await loseResponses(first, overwrite)).toMatchObject([
    { reason: { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN } } },
    { value: { applied: true, replayed: false, revisions: (await revisionsOf(third)).slice(1) } },
  ]);
  expect(await third.keyValue.transact(again)).toMatchObject({ applied: true, replayed: true });
});

test.for(['leader', 'follower'])(
  'a first transaction through a %s returns the revisions of an unconfirmed entry',
  async (via) => {
    await start();
    const { keyValue } = via === 'leader' ? leader : second;
    await keyValue.transact({ ...both, ...withGeneratedId(9) });
    await finished();
    // The followers store the entry, but don't confirm it.
    for (const { acceptor } of [second, third].map(({ server }) => server.parts)) {
      const respond = acceptor.response.bind(acceptor);
      const spy = vi.spyOn(acceptor, 'response').mockImplementation((...call) => {
        const response = respond(...call);
        if (!call.some((part) => JSON.stringify(part)?.includes('"journal"'))) return response;
        spy.mockRestore();
        return { outcome: { kind: 'busy' }, stored: undefined };
      });
    }
    const [earlier, later] = await Promise.all(
      [1, 2].map((id) => keyValue.transact({ ...both, ...withGeneratedId(id) })),
    );
    expect(later).toMatchObject({ replayed: false, revisions: await revisionsOf(third) });
    expect(earlier).toMatchObject({
      replayed: false,
      revisions: later?.revisions.map((revision) => expect.toSatisfy((own) => own < revision)),
    });
    expect(journaledBy(via === 'leader' ? leader : second)).toBe(1);
  },
);

test('a first attempt that arrives after its retry, or twice, counts once', slow, async () => {
  await start();
  const late = cluster.hold(
    ({ call }) =>
      call.$case === 'leadKey' &&
      call.value.key.length > 0 &&
      KeyStep.decode(call.value.operation).step?.$case === 'journal',
  );
  const original = second.keyValue.transact(first);
  await cluster.until(late.hasCaught);
  expect(await third.keyValue.transact(again)).toMatchObject({ applied: true, replayed: false });
  late.release();
  expect(await original).toMatchObject({ applied: true, replayed: true });
  await Promise.all(
    [leader, leader, third].map(({ keyValue }) => keyValue.transact({ ...both, ...withGeneratedId(2) })),
  );
  expect(await read(third)).toEqual(['2', '2']);
});

test('the receipts of failed checks do not hide the outcome of a put', slow, async () => {
  await start();
  const { context } = await cluster.put(leader.id, 'bank:a', 'old');
  const { requestId } = withId(1).options;
  const write = (retry: boolean) =>
    cluster.put(second.id, 'bank:a', 'new', {
      causality: { $case: 'context', value: context },
      options: { requestId, retry },
    });
  const { revision } = await write(false);
  await Promise.all(
    names(40).map((_, at) =>
      leader.keyValue.transact({ ...both, checks: [check('a', 'absent')], ...withGeneratedId(at) }),
    ),
  );
  const { outcome } = await third.keyValue.getWriteOutcome({ key: key('a'), requestId });
  expect.soft(outcome).toBe(GetWriteOutcomeResponse_Outcome.OUTCOME_APPLIED);
  expect(await write(true)).toMatchObject({ revision });
});

test('rejects a reused ID', slow, async () => {
  await start();
  const { keyValue } = leader;
  await keyValue.transact(first);
  for (const change of [{ mutations: both.mutations.toReversed() }, { checks: [check('c', 'absent')] }])
    await expect(keyValue.transact({ ...again, ...change })).rejects.toThrow('already used');
  // An ID that the caller chose is found whatever the keys are, even if it looks like a generated one.
  for (const { options } of [withId(2), withGeneratedId(3)]) {
    const chosen = { options: { requestId: options.requestId } };
    await keyValue.transact({ ...both, ...chosen });
    await expect(keyValue.transact({ mutations: [add('c', 1)], ...chosen })).rejects.toThrow('already used');
  }
  expect(journaledBy(leader)).toBe(1);
});

test('a retry counts once after the tombstone of its first key has been collected', slow, async () => {
  await start({ settings: shortGrace });
  const request = { ...both, checks: [check('b', 'present')] };
  expect((await leader.keyValue.transact({ ...request, ...withGeneratedId(1) })).applied).toBe(false);
  await leader.keyValue.transact({ mutations: [add('b', 1)] });
  await cluster.until(() => cluster.holders('bank:a').length === 0);
  expect(await leader.keyValue.transact({ ...request, ...withGeneratedId(1, true) })).toMatchObject({
    applied: false,
    replayed: true,
  });
});

test('a rewind undoes a transaction that is still in the journal', slow, async () => {
  const store = await startRewound('linearizable');
  cluster = store.cluster;
  await cluster.advance(3_000);
  await store.put('old', 'good');
  await store.backUp();
  const good = await store.contents();
  for (const node of cluster.nodes) node.rarePaths['entry-abandoned'] = 100;
  const mutations = ['old', 'new'].map((name) => put(name, 'bad', { key: { ...key(name), bucket: 'b' } }));
  await cluster.anyNode.keyValue.transact({ ...first, mutations });
  expect(cluster.holders('b:new')).toEqual([]);
  expect(await store.rewind({ deleteNew: true })).toMatchObject({ deleted: 1 });
  await finished();
  expect(await store.contents()).toEqual(good);
});

test('a store with a corrupt entry does not help to hide its transaction', slow, async () => {
  await start();
  const missed = hold(STEP_JOURNAL, third);
  await commitOnlyEntry();
  await cluster.powerOff(...cluster.ids);
  expect(second.disk.entriesNow(keyPrefix.journal)).toHaveLength(1);
  second.disk.flipBits(1, keyPrefix.journal);
  second.start();
  third.start();
  await cluster.advance(5_000);
  await expect(read(third)).rejects.toThrow('UNAVAILABLE');
  missed.release();
  await cluster.start(leader.id);
  expect(await cluster.eventually(() => read(third))).toEqual(['1', '1']);
});

test('an entry repairs a key that is corrupt on both followers', slow, async () => {
  await start();
  await leader.keyValue.transact(first);
  await finished();
  for (const node of [second, third]) corruptFirstKey(node);
  await leader.keyValue.transact({ ...both, ...withGeneratedId(2) });
  expect(await read(third)).toEqual(['2', '2']);
  await finished();
});

test(
  'an operator frees an entry whose key is corrupt on a majority by replacing those disks',
  slow,
  async () => {
    await start();
    await leader.keyValue.transact(first);
    await finished();
    leader.rarePaths['entry-abandoned'] = 100;
    await leader.keyValue.transact({ ...both, ...withGeneratedId(2) });
    for (const node of [second, third]) corruptFirstKey(node);
    await expect(read(leader)).rejects.toThrow();
    for (const { id } of [second, third]) await cluster.wipe(id);
    await cluster.start(second.id, third.id);
    await cluster.eventually(() => leader.admin.recoverCluster({ confirm: clusterId }));
    await finished();
    const [a, b] = await cluster.eventually(() => read(third));
    expect([a, b]).toEqual([expect.stringMatching(/^[12]$/), a]);
  },
);
