import { expect, test } from 'vitest';
import { useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';

const { run } = useScriptedNode();

test('buckets lists all pages of buckets with their settings', async () => {
  const text = await run(['buckets']);
  expect(text.out).toMatch(
    /carts +3 +local-quorum +all +sync-quorum +strict +last-write-wins +add-sibling +never +1 byte\n/,
  );
  const json = (await run(['buckets', '--json'])).json();
  expect(json).toMatchObject({
    buckets: [
      { name: 'carts', ttlMs: null },
      { name: 'sessions', ttlMs: 3_600_000 },
    ],
  });
});

test('a table that is wider than the terminal becomes a paragraph for each row', async () => {
  const { out } = await run(['buckets'], { terminal: true, columns: 40 });
  expect(out).toMatch(/^carts\n {2}N {11}3\n {2}read {8}local-quorum\n/);
  expect(Math.max(...out.split('\n').map((line) => line.length))).toBeLessThanOrEqual(40);
  expect((await run(['buckets'], { columns: 40 })).out).toMatch(/^bucket +N +read/);
});
