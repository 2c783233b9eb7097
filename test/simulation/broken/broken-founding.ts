/** Bugs in founding a cluster, and in telling it from others. */

import type { BrokenVersion } from './broken-version.ts';

export const brokenFounding: readonly BrokenVersion[] = [
  {
    name: 'minority-founds',
    bug: 'an empty store founds a cluster without a quorum',
    repeats: 'Kindred 0.6.0',
    profile: 'foundings',
    patches: [
      {
        file: 'src/reconfiguration/core/founding-rules.ts',
        was: 'isQuorum(members, voters) ?',
        becomes: 'true ?',
      },
    ],
  },
  {
    name: 'format-adopted-early',
    bug: 'an upgraded node adopts the newest storage format while other members still run the previous release',
    repeats: 'upgrades that rule out a rollback as soon as the first node starts',
    profile: 'upgrade',
    patches: [
      {
        file: 'src/membership/core/storage-format.ts',
        was: 'Math.min(own.reads, ...others.map(({ reads }) => reads))',
        becomes: 'own.reads',
      },
    ],
  },
  {
    name: 'founding-ignores-accepted',
    bug: 'a proposer founds a cluster with its own UID, although the voters have accepted another',
    repeats: 'split brain during bootstrap',
    caughtBy: 'test/simulation/scenarios/founding.test.ts',
    patches: [
      {
        file: 'src/reconfiguration/founding/founding-election.ts',
        was: 'acceptedBallot === 0 ?',
        becomes: 'true ?',
      },
    ],
  },
  {
    name: 'existing-cluster-founded-again',
    bug: 'empty stores found a cluster without a request from an operator',
    repeats: 'split brain during bootstrap',
    profile: 'foundings',
    patches: [
      {
        file: 'src/reconfiguration/founding/cluster-search.ts',
        was: "dependencies.config.initialClusterState !== 'existing'",
        becomes: 'true',
      },
    ],
  },
  {
    name: 'init-skips-silent-members',
    bug: '"cluster init" founds a cluster although a member that may have data has not responded',
    repeats: 'split brain during bootstrap',
    profile: 'foundings',
    patches: [
      {
        file: 'src/reconfiguration/founding/cluster-search.ts',
        was: 'if (problems.size > 0) {',
        becomes: 'if (problems.size > this.#voters.length) {',
      },
    ],
  },
  {
    name: 'foreign-peer-accepted',
    bug: 'a handshake ignores the UID, so a leftover node of a lost cluster joins the rebuilt one',
    repeats: 'Kindred 0.6.0',
    profile: 'foundings',
    patches: [
      {
        file: 'src/peer-link/compatibility.ts',
        was: '&& areForeignPeers(one, other)',
        becomes: '&& false',
      },
    ],
  },
];
