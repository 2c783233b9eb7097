import { expect, onTestFinished, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { clientsOf, startClientPort } from '../../test/support/grpc/client-port.ts';
import { requestLimits } from '../../test/support/grpc/request-limits.ts';
import { holdingOwners, leadingNode, putOperation } from '../../test/support/services/leading-node.ts';
import { memoryScans } from '../../test/support/services/memory-scans.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { ExportRequest, type ExportResponse, ImportRequest } from '../gen/kindred/v1/export.ts';
import { Admission } from '../grpc-server/admission.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import type { StreamingCall } from '../grpc-server/service.ts';
import { removalsOf } from '../key-value/core/removed-members.ts';
import type { ScanningNode } from '../scan/api/scan-stream.ts';
import { type ExportingNode, exportRecords, exportService } from './export-service.ts';
import { recordOfExport } from './exported-record.ts';
import { ImportRecords } from './import-records.ts';

type Dependencies = Parameters<typeof exportService>[0];
type Options = Parameters<typeof exportService>[1];

/** Stubs for an empty bucket. */
const ofNothing = {
  env: new FakeEnv(),
  buckets: new Map([['default', { name: 'default', conflictPolicy: 'siblings' } as Bucket]]),
  limits: requestLimits,
  confirmedTime: () => ({ kind: 'confirmed', micros: 0 }),
  clusterTime: { nowMicros: () => 0 },
  foundingRecord: () => undefined,
  scans: memoryScans({ records: new Map() }),
  metrics: { requestEnded: () => {} },
};

test.each([
  [false, 'OK', 'done'],
  [true, 'CANCELLED', 'failed'],
])(
  'an export (client disconnected: %s) is counted as %s and audited as %s',
  async (cancelled, code, outcome) => {
    const reported: unknown[] = [];
    const dependencies = {
      ...ofNothing,
      metrics: { requestEnded: (...ended: unknown[]) => void reported.push(ended[3]) },
      audit: { record: (event: { readonly outcome?: unknown }) => void reported.push(event.outcome) },
    } as unknown as ExportingNode;
    const call = {
      cancelled,
      rights: undefined,
      send: () => undefined,
    } as unknown as StreamingCall<ExportResponse>;
    await exportRecords(ExportRequest.create({ range: {} }), call, dependencies);
    expect(reported).toEqual([code, outcome]);
  },
);

test.each(['read', 'inspect'])('an export ends when the %s permission is revoked', async (verb) => {
  let isWithdrawn = false;
  const rights = {
    isAuthenticated: true,
    isCounted: true,
    objection: () => undefined,
    rejection: (wanted: string) =>
      isWithdrawn && wanted === verb
        ? { kind: 'permission-denied', identity: 'backup', permission: `${verb}:default` }
        : undefined,
    // Called before each message.
    begin() {
      isWithdrawn = true;
      return undefined;
    },
    describe: () => ({ identity: 'backup' }),
  } as unknown as CallerRights;
  const port = await startClientPort({
    access: { verify: () => undefined, rightsOf: () => rights },
    services: [exportService(ofNothing as unknown as Dependencies, {} as Options)],
  });
  const { channel, exports } = clientsOf(port.address);
  const messages = exports.export({ range: {} })[Symbol.asyncIterator]();
  await expect(messages.next()).rejects.toMatchObject({ code: 7 });
  channel.close();
  await port.stop();
});

test('an import buffers no pieces for a caller that may not import', async () => {
  const rights = {
    isAuthenticated: true,
    objection: () => undefined,
    rejection: () => ({ kind: 'permission-denied', identity: 'reader', permission: 'write:*' }),
    grants: () => [{ verbs: ['read'], bucket: '*', prefix: '' }],
    describe: () => ({ identity: 'reader' }),
  } as unknown as CallerRights;
  const dependencies = { ...ofNothing, mapVersion: () => 1 } as unknown as Dependencies;
  const port = await startClientPort({
    access: { verify: () => undefined, rightsOf: () => rights },
    services: [exportService(dependencies, {} as Options)],
  });
  const { channel, exports } = clientsOf(port.address);
  async function* requests() {
    yield { piece: Uint8Array.of(1), continues: true };
  }
  await expect(exports.import(requests())[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: 7 });
  channel.close();
  await port.stop();
});

test('the pieces of unfinished records count toward admission control until their streams end', async () => {
  const admission = new Admission(ofNothing, { requestsInFlightMax: 100, bytesInFlightMax: 10_000 });
  const dependencies = {
    ...ofNothing,
    admission,
    mapVersion: () => 1,
    peerMessageBytesMax: () => 100_000,
  };
  const open = () => {
    let respond: (code: number) => void = () => {};
    const call = {
      pause: () => {},
      keep: () => {},
      resume: () => {},
      send: () => {
        respond(0);
        return true;
      },
      fail: ({ code }: { readonly code: number }) => respond(code),
    } as unknown as ConstructorParameters<typeof ImportRecords>[1];
    const stream = new ImportRecords(dependencies as unknown as Dependencies, call, {} as Options);
    /** Resolves with the gRPC status code. */
    const send = (bytes: number, continues = true): Promise<number> =>
      new Promise((resolve) => {
        respond = resolve;
        stream.message(
          ImportRequest.create({ piece: new Uint8Array(bytes).fill(0xff), continues }),
          bytes,
          bytes,
        );
      });
    return { stream, send };
  };
  const [first, second, third] = [open(), open(), open()];
  expect([await first.send(2_000), await second.send(2_000), admission.bytes]).toEqual([0, 0, 4_000]);
  expect(await third.send(3_000)).toBe(8);
  second.stream.cancelled();
  // A record that is larger than the whole budget can still be imported, and leaves room for other requests.
  expect([await first.send(9_000), await first.send(9_000), admission.bytes]).toEqual([0, 0, 5_000]);
  expect(admission.enter(4_000)).toBe(true);
  admission.leave(4_000);
  expect([await first.send(1, false), admission.bytes, admission.requests]).toEqual([3, 0, 0]);
});

test('an export gets the removed members of a once-set from a leader on another node', async () => {
  const leader = await startClientPort({
    buckets: [{ ...putOperation.bucket, name: 'exact' }],
    keyOperations: (await leadingNode({ others: holdingOwners(), deliver: setImmediate })).keyCoordinator,
  });
  const { channel, keyValue } = clientsOf(leader.address);
  onTestFinished(async () => {
    channel.close();
    await leader.stop();
  });
  await keyValue.update({
    key: { bucket: 'exact', key: Buffer.from('a') },
    changes: [{ change: { $case: 'onceSet', value: { remove: [Uint8Array.of(7)] } } }],
  });
  const node: ScanningNode = {
    ...leader.keyValue.node,
    scans: memoryScans({ records: new Map([['exact\0a', { clock: [], versions: [] }]]) }),
    keyOperations: {
      execute: async (operation) => ({
        kind: 'forwarded',
        result: await leader.keyValue.executeOperation(operation.encodeForwarded(), 5_000, 1),
      }),
    },
  };
  const sent: ExportResponse[] = [];
  const call = {
    send: (message: ExportResponse) => void sent.push(message),
  } as unknown as StreamingCall<ExportResponse>;
  await exportRecords(ExportRequest.create({ range: { bucket: 'exact' } }), call, {
    ...ofNothing,
    ...node,
  } as unknown as ExportingNode);
  const fields = sent
    .flatMap(({ records }) => records)
    .flatMap((record) => recordOfExport(record).state?.fields ?? []);
  expect(removalsOf(fields).flatMap(({ change }) => change.remove)).toEqual([Uint8Array.of(7)]);
});
