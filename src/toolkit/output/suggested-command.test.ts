import { expect, test } from 'vitest';
import { clusterCommand, keyCommand } from './suggested-command.ts';

test.each([
  ['cart', {}, 'kindred resolve cart'],
  ["ann's cart", { bucket: 'carts' }, `kindred resolve "ann's cart" --bucket carts`],
  ['aGk=', { base64: true, bucket: 'default' }, 'kindred resolve aGk= --base64'],
  ['-k', { endpoint: ['a:1', 'b:2'] }, 'kindred resolve 2d6b --hex --endpoint a:1,b:2'],
  ['a\u001b[2J', {}, 'kindred resolve 611b5b324a --hex'],
])('the suggested command for the key %j', (key, flags, command) => {
  expect(keyCommand('resolve', key, flags)).toBe(command);
});

test('a suggestion for the cluster names the same endpoints', () => {
  expect(clusterCommand({}, 'status')).toBe('kindred status');
  expect(clusterCommand({ endpoint: ['a:1'] }, 'repair', 'carts', '--watch')).toBe(
    'kindred repair carts --watch --endpoint a:1',
  );
});
