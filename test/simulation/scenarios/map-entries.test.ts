/** JavaScript gives the property `__proto__` a special meaning, but it is a valid name for a field or for metadata. */

import { expect, test } from 'vitest';
import { MergedValue as ClientMergedValue } from '../../../clients/typescript/src/gen/kindred/v1/types.ts';
import { MergedValue } from '../../../src/gen/kindred/v1/types.ts';
import { mergedJson } from '../../../src/toolkit/output/merged-text.ts';
import { collect, increment, keyOf } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const name = '__proto__';
const metadata = Object.fromEntries([[name, 'kept']]);

test('a field or metadata named __proto__ survives forwarding, an export and an import', async () => {
  const cluster = await SimulatedCluster.start({
    nodes: 4,
    buckets: [locks, { ...locks, name: 'copy' }, { name: 'b' }],
  });
  const { exports } = cluster.anyNode;
  for (const bucket of ['locks', 'b']) {
    await cluster.put('n1', `${bucket}:plain`, '', { value: { metadata } });
    for (const node of cluster.nodes) {
      const { value } = await node.keyValue.update({
        key: keyOf(`${bucket}:map`),
        changes: increment(name, name),
      });
      expect(Object.keys(value?.fields ?? {})).toEqual([name]);
    }
  }
  async function* messages() {
    for await (const { records } of exports.export({ range: { bucket: 'locks' } }))
      if (records.length > 0)
        yield { records: records.map((one) => ({ ...one, key: { ...one.key, bucket: 'copy' } })) };
  }
  await collect(exports.import(messages()));

  for (const bucket of ['locks', 'b', 'copy']) {
    for (const node of cluster.nodes) {
      const bodyOf = async (key: string) =>
        (await node.keyValue.get({ key: keyOf(`${bucket}:${key}`) })).versions[0]?.body;
      const [map, plain] = [await bodyOf('map'), await bodyOf('plain')];
      expect(JSON.stringify(map?.$case === 'merged' && mergedJson(map.value))).toMatch(
        /"__proto__".*"__proto__".*4/,
      );
      expect(plain?.$case === 'value' && Object.entries(plain.value.metadata)).toEqual([[name, 'kept']]);
    }
  }
});

test.for([
  ['server', MergedValue],
  ['TypeScript client', ClientMergedValue],
] as const)('the generated code of the %s keeps a map entry named __proto__', ([, codec]) => {
  const json = '{"fields":{"__proto__":{"assign":{"metadata":{"__proto__":"kept"}}}}}';
  const bytes = codec.encode(codec.fromPartial(codec.fromJSON(JSON.parse(json)))).finish();
  expect(JSON.stringify(codec.toJSON(codec.decode(bytes)))).toBe(json);
});
