/** Ties each assumption in docs/guarantees.md to the scenarios that show it. If a fix makes such a scenario fail, remove the assumption. */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from './command.ts';

/** The first words of each assumption, in the order of the page, and the titles of its tests in `test/simulation/scenarios`. */
const shownBy: Readonly<Record<string, readonly string[]>> = {
  'An outcome can be unknown': ['exception: a failed write with an unknown outcome takes effect later'],
  "If you lose a majority of a key's disks": [
    'exception: an acknowledged write is lost with a majority of its disks',
    'exception: a transaction remains partly applied after the disks of one key are lost',
  ],
  'Kindred remembers a request ID for at least 10 minutes': [
    'exception: a retry after 10 minutes is applied again if no replica has its request ID',
    'exception: an unmarked retry is applied again if a new disk and a stopped replica hide its first attempt',
  ],
  'A write with `retry: false` or a start deadline is a first attempt': [
    'exception: a resent put that claims to be a first attempt is applied again by a replica that has missed it',
  ],
  'A majority of wrong clocks, or the only clock, looks like time passing': [
    'exception: a majority of wrong clocks decides when values expire',
    'exception: a node that has been alone since it started uses its own clock',
    'exception: a machine whose clocks were paused is behind until its next heartbeat',
    'exception: a linearizable value expires late if its replicas were down',
  ],
  'Outside linearizable buckets, a touch with an unknown outcome can revive a value': [
    'a touch that finishes after the expiry has an unknown outcome, although it revives the value',
  ],
  'Separate gets, scans, watches and exports see separate instants': [
    'exception: separate gets show part of a transaction',
    'exception: a scan shows part of a transaction',
    'exception: a watch shows part of a transaction',
    'a plain export holds half of a transaction',
  ],
  'Weaker levels and durability modes': [
    'exception: a read at ONE misses an acknowledged write',
    'exception: a last-write-wins bucket discards one of two concurrent writes',
  ],
};

const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const listed = Object.values(shownBy).flat();
const titles = globSync('test/simulation/scenarios/*.test.ts', { cwd: root }).flatMap((file) =>
  [...read(file).matchAll(/(?:\btest|\))\(\s*(['"])(.+?)\1,/g)].map(([, , title = '']) => title),
);

test('the list has exactly the assumptions of the page', () => {
  const [promises = ''] = read('docs/guarantees.md').split('\n## Compatibility');
  const exceptions = [...promises.matchAll(/^- (.+(?:\n {2}.+)*)/gm)].map(([, text = '']) =>
    text.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, '$1').replaceAll(/\s+/g, ' '),
  );
  expect(exceptions).toEqual(Object.keys(shownBy).map((start) => expect.stringContaining(start)));
});

test('each assumption has a test, and each listed test exists', () => {
  expect(Object.values(shownBy)).not.toContainEqual([]);
  expect(listed.filter((title) => !titles.includes(title))).toEqual([]);
});

test('each test that is named as an exception is listed', () => {
  expect(titles.filter((title) => title.startsWith('exception: ') && !listed.includes(title))).toEqual([]);
});
