import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { testBucket } from '../../test/support/grpc/client-port.ts';
import type { WriteOperation } from '../coordinator/operation.ts';
import { type ClientIntent, decide } from '../core/causality/coordinated-update.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { replicaId } from '../core/identity.ts';
import { systemEnv } from '../env/system-env.ts';
import { checkFirstWrite, type FormatSwitchDependencies } from './format-switch.ts';

const intents: Readonly<Record<string, ClientIntent>> = {
  'an increment': {
    changes: [{ path: [], type: 'count', change: 1n }],
    context: undefined,
    expiresAt: undefined,
    setsExpiry: false,
    requestId: undefined,
    fingerprint: 0,
    isRetry: false,
  },
  'a put': {
    value: Buffer.from('milk'),
    causality: { kind: 'blind', mode: 'overwrite' },
    expiry: { kind: 'never' },
    requestId: undefined,
  },
};

test.each(Object.entries(intents))(
  'a full bucket rejects %s before the format switch, unless another node has already written the key',
  async (_name, intent) => {
    const check = (record: VersionedRecord | undefined): Promise<void> =>
      checkFirstWrite(
        partial<FormatSwitchDependencies>({
          env: systemEnv(),
          coordination: partial({ read: async () => partial({ record }) }),
          storedBytes: { isFull: () => true },
          membersMax: 100,
        }),
        partial<WriteOperation>({
          bucket: testBucket,
          intent,
          recordKey: Buffer.from('key'),
          strength: { kind: 'level', level: 'quorum' },
          deadlineMs: Number.POSITIVE_INFINITY,
          span: undefined,
        }),
      );
    await expect(check(undefined)).rejects.toMatchObject({ failure: { kind: 'bucket-full' } });

    const own = { replica: replicaId(2), epochFloor: 0, nextEpoch: () => 1 };
    const rules = { bucket: testBucket, own, nowMicros: 1, tick: () => 1, hasQuorum: true, membersMax: 100 };
    const first = decide(undefined, intent, rules);
    if (first.kind !== 'write') throw new Error(first.kind);
    await check(first.record);
  },
);
