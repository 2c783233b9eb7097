import { createClientFactory, Metadata } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { failureOf } from '../../../test/support/grpc/client-port.ts';
import { portForTest } from '../../../test/support/grpc/connected-port.ts';
import { probeService } from '../../admin/probe-service.ts';
import { ProbeServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ErrorReason, WriteOutcome } from '../../gen/kindred/v1/types.ts';

const key = { key: Buffer.from('k') };
const value = { data: Buffer.from('x') };
const meantFor = (identity: string) => ({ metadata: Metadata({ 'kindred-identity': identity }) });
const inCluster = (uid: string) => ({ metadata: Metadata({ 'kindred-cluster': uid }) });

describe.each(['own', 'node'] as const)('%s HTTP/2', (http2) => {
  async function start(clusterUid: () => string | undefined = () => 'aa') {
    const services = [probeService(() => undefined, 7, undefined, clusterUid)];
    const { clients } = await portForTest({ http2, identity: 7, clusterUid, services });
    return clients;
  }

  test('a write for another node is not applied, and can be retried', async () => {
    const { keyValue } = await start();
    expect(
      await failureOf((options) => keyValue.put({ key, value }, { ...options, ...meantFor('8') })),
    ).toMatchObject({
      code: 14,
      detail: {
        reason: ErrorReason.ERROR_REASON_NODE_DRAINING,
        writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
        safeToRetry: true,
      },
    });
    expect((await keyValue.get({ key })).versions).toEqual([]);
    await keyValue.put({ key, value }, meantFor('7'));
    expect((await keyValue.get({ key })).versions).toHaveLength(1);
  });

  test('a write for another cluster is not applied once the node has a UID', async () => {
    let uid: string | undefined;
    const { keyValue } = await start(() => uid);
    for (let sent = 0; sent < 3; sent++) await keyValue.put({ key, value }, inCluster('bb'));
    uid = 'aa';
    expect(
      await failureOf((options) => keyValue.put({ key, value }, { ...options, ...inCluster('bb') })),
    ).toMatchObject({
      code: 14,
      detail: { field: 'kindred-cluster', writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
    });
    await keyValue.put({ key, value }, inCluster('aa'));
  });

  test('a probe for another cluster reports the UID of this one', async () => {
    const probes = createClientFactory().create(ProbeServiceDefinition, (await start()).channel);
    let uid: string | undefined;
    await probes.probe(
      {},
      { ...inCluster('bb'), onTrailer: (trailer) => (uid = trailer.get('kindred-cluster')) },
    );
    expect(uid).toBe('aa');
  });

  test('a probe for another node reports the identity of this one', async () => {
    const probes = createClientFactory().create(ProbeServiceDefinition, (await start()).channel);
    expect(await probes.probe({}, meantFor('8'))).toMatchObject({ identity: 7 });
  });
});
