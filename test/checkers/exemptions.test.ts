import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { checkRun } from './all-checkers.ts';
import { exemptions, isExempt, noUses, takeUses, withExemptions } from './exemptions.ts';
import { HandMadeHistory } from './hand-made-history.ts';

const read = (file: string): string => readFileSync(join(root, file), 'utf8');

/** Returns the text of the linked section, without its links. */
function sectionAt(link: string): string | undefined {
  const [page = '', anchor] = link.split('#');
  const anchorOf = (section: string): string =>
    section.split('\n', 1).join().toLowerCase().replaceAll(/[,']/g, '').replaceAll(' ', '-');
  return read(page)
    .split(/^#{1,3} /m)
    .find((section) => anchorOf(section) === anchor)
    ?.replaceAll(/\[([^\]]+)\]\([^)]+\)/g, '$1')
    .replaceAll(/\s+/g, ' ');
}

const checkerCode = globSync('test/{checkers,simulation,simulation/world}/*.ts', { cwd: root })
  .filter((file) => !/(\.test|exemptions)\.ts$/.test(file))
  .map(read)
  .filter((code) => code.includes('/exemptions.ts'))
  .join();

test.each(Object.entries(exemptions))(
  '%s quotes the manual, and a checker uses it',
  (name, { link, sentence }) => {
    expect(sentence).toMatch(/^[A-Z].+\.$/);
    expect(sectionAt(link)).toContain(` ${sentence} `);
    expect(checkerCode.includes(`'${name}'`)).toBe(true);
  },
);

test('counts an exemption only if it excuses something, and only once', () => {
  takeUses();
  const violations = withExemptions(['wrong-clock', 'late-expiry'], (allowed) => {
    isExempt('lost-disks');
    isExempt('unknown-touch', false);
    return allowed.has('late-expiry') ? ['lost'] : ['lost', 'late'];
  });
  expect(violations).toEqual(['lost']);
  expect(takeUses()).toEqual({ ...noUses(), 'late-expiry': 1, 'lost-disks': 1 });
  expect(takeUses()).toEqual(noUses());
});

test.each(['everything', 'recent'] as const)(
  'one disk that loses %s does not excuse a read that misses a quorum write',
  (lost) => {
    const history = new HandMadeHistory({ formerReplicas: ['n4'] })
      .put('v1', 0, 5, 'a1')
      .loss('n1', 10, lost)
      .read(20, 25, '', []);
    expect(checkRun(history.run())).toMatchObject([{ checker: 'quorum-reads-never-go-back' }]);
  },
);

test.each([
  ['weaker-settings', 'one', ['n1'], 'everything'],
  ['lost-disks', 'quorum', ['n1', 'n2'], 'everything'],
] as const)('counts a write that a read misses after a loss as %s', (name, level, nodes, lost) => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1', { level });
  for (const node of nodes) history.loss(node, 10, lost);
  history.read(20, 25, '', [], { level: level === 'one' ? 'all' : 'quorum' });
  takeUses();
  expect(checkRun(history.run())).toEqual([]);
  expect(takeUses()).toEqual({ ...noUses(), [name]: 1 });
});
