import { expect, test } from 'vitest';
import { parseConfig } from '../config/parse-config.ts';
import { withListenAddresses } from './listen-address.ts';

const addresses: Record<string, string> = {
  debian: '127.0.1.1',
  alias: '127.0.0.2',
  db1: '10.0.0.1',
  db2: '10.0.0.2',
  dual: 'fd00::1 10.0.0.1',
  slow: '10.0.0.2',
  late: '10.0.0.1',
};

test.for([
  {
    hosts: ['debian', 'missing', 'db2'],
    bound: '10.0.0.1 127.0.1.1',
    log: /^info .*also listens on 10.0.0.1/,
  },
  { hosts: ['debian'], bound: '127.0.1.1', log: /^warn .*loopback.*--listen/ },
  { hosts: ['debian', 'alias', 'db1'], bound: '127.0.1.1', log: /no peer on another machine/ },
  { hosts: ['debian', 'db2'], listen: '127.0.0.1', bound: '127.0.0.1', log: /^$/ },
  { hosts: ['localhost', 'db2'], bound: 'localhost', log: /^$/ },
  { hosts: ['127.0.1.1', 'db2'], bound: '127.0.1.1', log: /^$/ },
  { hosts: ['db1', 'db2'], bound: '10.0.0.1', log: /^$/ },
  {
    hosts: ['late', 'db2'],
    bound: '10.0.0.1',
    log: /^(warn waiting for DNS.* spelling .*--listen.*\n?){2}$/,
  },
  { hosts: ['debian', 'slow'], bound: '10.0.0.1 127.0.1.1', log: /^(warn .*the node waits.*\n){2}info/ },
  { hosts: ['dual', 'db2'], bound: 'fd00::1 10.0.0.1', log: /^$/ },
])('the first of $hosts listens on $bound', async ({ hosts, listen, bound, log }) => {
  const members = hosts.map((host, index) => ({ id: `n${index}`, host }));
  const text = JSON.stringify({ node: 'n0', members, listen: { host: listen } });
  const { config } = parseConfig({ file: { name: 'test', text } });
  const lines: string[] = [];
  let pauses = 0;
  const found = await withListenAddresses(config, (...words) => lines.push(words.join(' ')), {
    addressesOf: async (host) => {
      const found = ['late', 'slow'].includes(host) && pauses < 40 ? undefined : addresses[host];
      if (found === undefined) throw { code: pauses % 2 === 0 ? 'ENOTFOUND' : 'EAI_AGAIN' };
      return found.split(' ') as [string];
    },
    sourceFor: async () => '10.0.0.1',
    pause: async () => void pauses++,
  });
  expect([found.listen.host, ...(found.listen.aliases ?? [])].join(' ')).toBe(bound);
  expect(lines.join('\n')).toMatch(log);
});
