import { expect, test } from 'vitest';
import { canonicalConfiguration } from './config.ts';
import { type ParsedConfig, parseConfig, parseMemberFlag } from './parse-config.ts';

function parsed(members: string, settings: object): ParsedConfig {
  const flags = [{ path: 'members', value: members.split(' ').map(parseMemberFlag), name: '--member' }];
  return parseConfig({ file: { name: 'test', text: JSON.stringify({ node: 'e1', ...settings }) }, flags });
}

const buckets = [{ name: 'carts', copies: { eu: 2, us: 2 } }];
const members = 'eu/e1@host1/a eu/e2@host2/b us/u1@host3/a us/u2@host4/a';

test('a joining node gets its region from --member', () => {
  const { config } = parsed('eu/e1@host1:1:2:3/rack-a*2', { join: [{ host: 'host2' }] });
  expect(config.members).toMatchObject([{ id: 'e1', region: 'eu', httpPort: 3, zone: 'rack-a', weight: 2 }]);
});

test.each(['EU', '1', 'constructor'])('rejects the region name %s', (region) => {
  expect(() => parsed(`${region}/e1@host1`, {})).toThrow('members[0].region: must be');
});

test('warns about each region that has fewer zones than copies', () => {
  expect(parsed(members, { buckets }).warnings).toEqual([
    expect.stringContaining('the members of us are in 1 zone'),
  ]);
});

test('the canonical configuration parses to the same buckets and classes', () => {
  const { config } = parsed(members, { buckets });
  const text = JSON.stringify({ ...JSON.parse(canonicalConfiguration(config)), node: 'e1' });
  expect(parseConfig({ file: { name: 'map 1', text } }).config.buckets).toEqual(config.buckets);
});
