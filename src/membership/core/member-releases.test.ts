import { expect, test } from 'vitest';
import { MemberReleases } from './member-releases.ts';

test.for([
  [[], false],
  [['0.5.0', '0.10.0', '1.0.0'], false],
  [['0.5.0', '0.4.0'], true],
  [['0.5.0', undefined], true],
] as const)('with the versions %j, a member may be older: %s', ([versions, expected]) => {
  const releases = new MemberReleases();
  releases.follow(() => versions);
  expect(releases.hasOlderMember()).toBe(expected);
});
