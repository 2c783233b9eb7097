// @module-tag slow

/**
 * One request must not stall a node. The test sends each list of each request at its limit and far beyond it, and compares the node's CPU
 * time with that of reading the same request and a fixed control. Set KINDRED_SEED to get other names, lengths and buckets.
 */

import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { decodedSize, itemsMax, type MessageShape, shapeOf } from '../../src/grpc-server/decoded-size.ts';
import { registry } from '../../src/http-api/connect-protocols.ts';
import { allocatorEnvironment } from '../support/clusters/allocator-environment.ts';
import { mainThreadMs, takePeakMib } from '../support/clusters/process-usage.ts';
import { RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { isList, listsOf } from '../support/grpc/large-requests.ts';
import { rawCall } from '../support/grpc/raw-call.ts';
import { grpcMessage } from '../support/grpc/raw-http2.ts';
import { type Target, validRequest } from '../support/grpc/valid-requests.ts';

const seed = Number(process.env['KINDRED_SEED'] ?? 1);
const mib = 2 ** 20;
const budgetMib = 256;
/** The limit of a container that gives its node this budget. Unlike the budget, it has room for the garbage of different requests. */
const hardLimitMib = Math.floor(budgetMib / 0.75);
const requestBytesMax = 4 * mib - 1024;
const decodedBytesMax = 32 * mib;
/**
 * A request may cost a multiple of reading it, plus a multiple of the control. One that is accepted also runs thousands of operations or
 * stores megabytes. The costliest requests need about half of this.
 */
const factors = { rejected: { reads: 3, controls: 3 }, accepted: { reads: 20, controls: 20 } };
/** Compilation and garbage collection only add time, so a request passes if any of its attempts does. */
const attempts = 3;
const nameLength = 5;
const tooLarge = /the limit is|members_max/;

/** The documented limits, by message and field. The other lists are limited only by the size of the request. */
const limits: Readonly<Record<string, number>> = {
  'BatchGetRequest.keys': 1_000,
  'BatchWriteRequest.mutations': 1_000,
  'Change.path': 8,
  'ChangeAccessRequest.changes': 1_000,
  'CounterBound.path': 8,
  'ExportedRecord.versions': 100,
  'GetClusterHealthRequest.node_ids': 256,
  'Identity.certificates': 16,
  'Identity.roles': 16,
  'ImportRequest.records': 1_000,
  // A set counts as one of its key's 1,000 members and fields.
  'Members.members': 999,
  'MergedValue.fields': 1_000,
  'PipelineRequest.operations': 1_000,
  'ReadOptions.fallback': 9,
  'RewindRequest.counts': 20_000,
  'Role.grants': 32,
  'SetChange.add': 999,
  'SetChange.remove': 999,
  'TransactGetRequest.keys': 100,
  'TransactRequest.checks': 100,
  'TransactRequest.mutations': 100,
  'UpdateRequest.changes': 100,
  'Value.metadata': Math.floor(4_096 / (2 * nameLength)),
  'VectorClock.entries': 1_024,
};

interface Case {
  readonly name: string;
  /** For example, `kindred.v1.KeyValueService/Get`. */
  readonly method: string;
  readonly input: DescMessage;
  readonly path: readonly DescField[];
}

const cases: readonly Case[] = [...registry]
  .flatMap((type) => (type.kind === 'service' ? type.methods : []))
  .flatMap(({ parent, name, input }) =>
    listsOf(input, true).map((path) => ({
      name: `${name} ${path.map((each) => each.name).join('.')}`,
      method: `${parent.typeName}/${name}`,
      input,
      path,
    })),
  );

function limitOf({ parent, name }: DescField): number {
  return limits[`${parent.name}.${name}`] ?? 1_000;
}

let names = seed;

/** The multiplier is coprime to the number of names, so the names are distinct and unsorted. */
function nextName(): string {
  names = (names + 37_370_149) % 36 ** nameLength;
  return names.toString(36).padStart(nameLength, '0');
}

const anywhere: Target = {
  bucket: 'default',
  rewound: { key: 'k', context: Buffer.alloc(0) },
  name: nextName,
};

/** A huge list costs the same in a batch as in a single request, so most of its repetitions get a smaller share of the limits. */
function shareOf({ path }: Case): number {
  const isRepetition = ['mutations', 'operations', 'counts'].includes(path[0]?.name ?? '') && path.length > 1;
  return isRepetition ? 0.2 : 0.9;
}

/** Returns the lengths with the longest innermost list that the node still decodes. */
function longest(of: Case, outer: readonly number[]): number[] {
  const sizesOf = (length: number): number[] => {
    const request = validRequest(of.input, { path: of.path, lengths: [...outer, length] }, anywhere);
    const { bytes } = decodedSize(shapeOf(of.method) as MessageShape, request, Number.POSITIVE_INFINITY);
    const isCounted = of.path.at(-1)?.scalar !== ScalarType.BYTES;
    return [request.length / requestBytesMax, bytes / decodedBytesMax, isCounted ? length / itemsMax : 0];
  };
  const [one, two] = [sizesOf(1), sizesOf(2)];
  const fitting = one.map((size, at) => (shareOf(of) - size) / ((two[at] as number) - size));
  return [...outer, Math.max(1, Math.floor(Math.min(...fitting)))];
}

describe.skipIf(process.platform !== 'linux')(`seed ${seed}`, () => {
  let cluster: RealCluster;
  let node: RealNode;
  let control: Buffer;
  let controlMs: number;
  const update = cases.find(({ name }) => name === 'Update changes.set.add') as Case;

  async function send({ method }: Case, request: Buffer): Promise<{ ms: number; response: string }> {
    const before = mainThreadMs(node.pid);
    const headers = { ':path': `/${method}` };
    const { grpcStatus, message, body } = await rawCall(node.address, headers, grpcMessage(request));
    expect(node.isRunning, node.log).toBe(true);
    expect(grpcStatus).toBeDefined();
    // The errors of a stream's items are in the body.
    return { ms: mainThreadMs(node.pid) - before, response: `${message} ${body.slice(0, 500)}` };
  }

  /** Returns the cost of a request that turns out to be malformed once it has been decoded. */
  async function readingMs(of: Case, request: Buffer): Promise<number> {
    const { ms, response } = await send(of, Buffer.concat([request, Buffer.of(0x80)]));
    expect(response).toContain('cannot be parsed');
    return ms;
  }

  /** Returns the response of the attempt that stayed within the limits on CPU time and memory. */
  async function sendWithinLimits(of: Case, lengths: readonly number[], bucket: string): Promise<string> {
    for (let attempt = 1; ; attempt++) {
      const key = nextName();
      const { context } = await node.keyValue.get({ key: { bucket, key: Buffer.from(key) } });
      const target = { bucket, rewound: { key, context }, name: nextName };
      const request = validRequest(of.input, { path: of.path, lengths }, target);
      const { ms, response } = await send(of, request);
      const described = `lengths ${lengths.join(' × ')} in bucket ${bucket}: ${response}`;
      expect(takePeakMib(node.pid), described).toBeLessThanOrEqual(hardLimitMib);
      expect(response).not.toMatch(/internal error|too many items to decode/);
      const { reads, controls } = tooLarge.test(response) ? factors.rejected : factors.accepted;
      if (ms <= controls * controlMs) return response;
      // The machine may have become slower since the control was last measured.
      controlMs = await readingMs(update, control);
      const msMax = reads * (await readingMs(of, request)) + controls * controlMs;
      if (ms <= msMax) return response;
      if (attempt === attempts) expect(ms, described).toBeLessThanOrEqual(msMax);
    }
  }

  beforeAll(async () => {
    cluster = await RealCluster.start({
      nodes: 1,
      buckets: [{ name: 'default' }, { name: 'strict', conflict_policy: 'linearizable' }],
      settings: [`memory.budget_bytes=${budgetMib * mib}`, 'cluster.partitions=8'],
      of: () => ({ environment: allocatorEnvironment }),
    });
    node = cluster.node(0);
    control = validRequest(update.input, { path: update.path, lengths: longest(update, [1]) }, anywhere);
    // The first request also pays for compilation.
    await readingMs(update, control);
    controlMs = await readingMs(update, control);
  });

  afterAll(() => cluster[Symbol.asyncDispose]());

  test.for(cases.map((each) => [each.name, each] as const))('%s', async ([, each]) => {
    const random = new SeededRandom(seed + cases.indexOf(each));
    const outerLists = each.path.filter(isList).slice(0, -1);
    const single = outerLists.map(() => 1);
    const limit = limitOf(each.path.at(-1) as DescField);
    const [usual, other] = /transact/i.test(each.name) ? ['strict', 'strict'] : ['default', 'strict'];
    const response = await sendWithinLimits(each, [...single, limit], usual);
    // If the items were invalid, the node would reject the longer lists before it could do much with them.
    if (/KeyValueService|ExportService/.test(each.method))
      expect(response).not.toMatch(/is required|must (?!be empty)/);
    await sendWithinLimits(each, [...single, limit + random.between(1, limit)], other);
    // The two kinds of bucket import a record's versions in different ways.
    const both = each.name.startsWith('Import') && each.path.length <= 3 ? [usual, other] : undefined;
    for (const bucket of both ?? [random.pick([usual, other])])
      await sendWithinLimits(each, longest(each, single), bucket);
    // The items are also spread over the list around them, so that each inner list can be within its limit.
    const around = outerLists.at(-1);
    if (around === undefined) return;
    const spread = single.with(-1, Math.min(100, limitOf(around)));
    await sendWithinLimits(each, longest(each, spread), random.pick([usual, other]));
  });
});
