import { expect, test } from 'vitest';
import { canonicalConfiguration, configurationFile } from './config.ts';
import { type ParsedConfig, parseConfig, parseMemberFlag } from './parse-config.ts';

const gib = 2 ** 30;

function parsed(members: string, node: string, more: object = {}): ParsedConfig {
  const text = JSON.stringify({ members: members.split(' ').map(parseMemberFlag), node, ...more });
  return parseConfig({
    file: { name: 'file', text },
    memory: { machineBytes: 16 * gib, containerBytes: 0, nodes: 1 },
  });
}

test("a machine's shards share its zone and use the ports after its own", () => {
  const { config, machine, warnings } = parsed('a@h1#2 b@h2/rack*2#4', 'a');
  expect([machine, config.node, config.cluster.replication, warnings]).toEqual(['a', 'a-0', 2, []]);
  expect(config.members.slice(0, 3)).toMatchObject([
    { id: 'a-0', machine: 'a', zone: 'a', clientPort: 7401, peerPort: 7500, httpPort: 7601 },
    { id: 'a-1', machine: 'a', zone: 'a', clientPort: 7402, peerPort: 7501, httpPort: 7602 },
    { id: 'b-0', machine: 'b', zone: 'rack', weight: 2 },
  ]);
});

test("a shard gets its own directory, an equal part of the memory, and its machine's certificate", () => {
  const more = { storage: { path: '/data' }, tls: { certificate: '/{id}.crt', key: '/{id}.key' } };
  const { config, machine } = parsed('a@h1#4', 'a-3', more);
  expect([machine, config.storage.path, config.tls.certificate]).toEqual([undefined, '/data/a-3', '/a.crt']);
  expect(config.memory.budgetBytes).toBe(2 * gib);
  expect(parsed('a@h1#4', 'a-3', { memory: { budget_bytes: gib } }).config.memory.budgetBytes).toBe(gib / 4);
});

test('one shard means no shards, so the settings that nodes compare stay the same', () => {
  const text = canonicalConfiguration(parsed('a@h1#1 b@h2', 'a').config);
  expect(text).toBe(canonicalConfiguration(parsed('a@h1 b@h2', 'a').config));
  expect(text).not.toMatch(/shards|machine/);
});

test.for(['a', 'a-1'])('the printed configuration of %s is an equivalent file', (node) => {
  const { config, machine } = parsed('a@h1#2 b@h2', node, { storage: { path: '/data' } });
  const again = parseConfig({
    file: { name: 'file', text: JSON.stringify(configurationFile(config, machine)) },
  });
  expect([again.config, again.machine]).toEqual([config, machine]);
});

test.for([
  ['a@h1#4 b@h2', { cluster: { replication: 3 } }, 'the shards of a machine store only one replica'],
  ['a@h1#4 a-3@h2', {}, 'a shard is called a-3, like another member'],
  ['a@h1#4 b@h1:7404:8500:8600', {}, 'h1:7404 is already used by members[0].client_port (a, whose shards'],
  ['a@h1:65533#4', {}, 'a port above 65535'],
  [`a@h1 ${'b'.repeat(62)}@h2#2`, {}, 'would exceed 63 characters'],
  ['a@h1#65', {}, 'members[0].shards'],
  ['a@h1#4', { memory: { budget_bytes: gib / 2 } }, 'each of its shards needs at least 192 MiB'],
] as const)('rejects %s with %j', ([members, more, message]) => {
  expect(() => parsed(members, 'a', more)).toThrow(message);
});

test('the shards of a machine divide the default limit of hints, and each gets a configured one', () => {
  expect(parsed('a@h1#16 b@h2', 'a').config.hints.bytesMax).toBe(gib / 16);
  expect(parsed('a@h1#16 b@h2', 'b').config.hints.bytesMax).toBe(gib);
  for (const bytes of [0, gib])
    expect(parsed('a@h1#16', 'a', { hints: { bytes_max: bytes } }).config.hints.bytesMax).toBe(bytes);
});

test.for([
  ['a@h1#16 b@h2#64 c@h3#23', {}, /103 shards share 4096 partitions.* set it to 8192/],
  ['a@h1#16 b@h2#64 c@h3#22', {}, undefined],
  ['a@h1 b@h2 c@h3', { cluster: { partitions: 64 } }, /3 nodes share 64 partitions.* set it to 128/],
  ['eu/a@h1#16 eu/b@h2#64 us/c@h3#64', {}, undefined],
  ['eu/a@h1#16 us/b@h2#64 us/c@h3#64', {}, /128 shards in one region/],
  ['a@h1#16 b@h2#64 c@h3#64', { join: [{ host: 'h2' }] }, /144 shards/],
  ['a@127.0.0.1#4', { cluster: { partitions: 64 } }, undefined],
] as const)('checks whether %s with %j has enough partitions', ([members, more, warning]) => {
  const warnings = parsed(members, 'a', more).warnings.filter((text) => text.includes('partitions'));
  expect(warnings).toEqual(warning === undefined ? [] : [expect.stringMatching(warning)]);
});

test.for([
  ['a@h1#16', {}, undefined],
  ['a@h1#32', {}, /only 256 MiB.* add memory until the budget is 16384 MiB/],
  ['a@h1#64', {}, /too little memory for 64 shards/],
  ['a@h1#4', { memory: { budget_bytes: gib } }, /only 256 MiB.* raise memory.budget_bytes to 2048 MiB/],
  ['a@h1', { memory: { budget_bytes: gib / 4 } }, undefined],
] as const)('checks whether each shard of %s with %j has enough memory', ([members, more, warning]) => {
  const { warnings } = parsed(members, 'a', more);
  expect(warnings).toEqual(warning === undefined ? [] : [expect.stringMatching(warning)]);
});
