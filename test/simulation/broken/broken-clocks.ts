/** Bugs that let a single clock or a new disk decide. */

import type { BrokenVersion } from './broken-version.ts';

const clusterTime = 'src/core/causality/cluster-time.ts';
const wrongClocks = 'test/simulation/scenarios/wrong-clocks.test.ts';
const linearizableExpiry = 'test/simulation/scenarios/linearizable-expiry.test.ts';

export const brokenClocks: readonly BrokenVersion[] = [
  {
    name: 'two-machines-trust-one-clock',
    bug: 'Each of two machines uses its own clock, so a fast one expires live values and starts counters over.',
    repeats: 'Release 0.8.0',
    caughtBy: wrongClocks,
    patches: [
      {
        file: clusterTime,
        was: 'if (this.#votes.size === 0) {',
        becomes:
          'if (this.#voters.machines.size < 2) this.#votes.clear(), (this.#firstMachines = new Set());\nif (this.#votes.size === 0) {',
      },
    ],
  },
  {
    name: 'shard-counts-only-neighbors',
    bug: "A shard measures only the machines that it monitors, which can't overrule its clock.",
    repeats: 'Release 0.8.0',
    caughtBy: wrongClocks,
    patches: [
      {
        file: 'src/membership/core/watched-subset.ts',
        was: 'const clockMachinesMin = 4;',
        becomes: 'const clockMachinesMin = 0;',
      },
    ],
  },
  {
    name: 'lone-node-saves-its-clock',
    bug: 'A node that has heard no peer saves its wrong clock in its watermark, and stamps writes with it after the correction.',
    repeats: 'Release 0.8.0',
    caughtBy: wrongClocks,
    patches: [{ file: 'src/storage/watermark-writer.ts', was: 'clusterTime.isAlone', becomes: 'false' }],
  },
  {
    name: 'paused-node-ignores-responses',
    bug: 'A node whose clocks were paused returns expired values until its next heartbeats.',
    repeats: 'Release 0.8.0',
    caughtBy: wrongClocks,
    patches: [
      {
        file: 'src/peer-link/peer-link.ts',
        was: 'this.#deps.clusterTime?.peerReached(reachedTime);',
        becomes: '',
      },
    ],
  },
  {
    name: 'downtime-extends-locks',
    bug: "A restarted replica doesn't count its downtime, so a rolling restart delays the expiry of linearizable values.",
    repeats: 'Release 0.8.0',
    caughtBy: linearizableExpiry,
    patches: [{ file: 'src/storage/core/downtimes.ts', was: 'totalMs += lostMs;', becomes: 'totalMs += 0;' }],
  },
  {
    name: 'downtime-ages-later-values',
    bug: 'A downtime also counts for the values that arrived after it, so a lock expires while it is held.',
    repeats: 'leases that are measured from before they were granted',
    caughtBy: linearizableExpiry,
    patches: [{ file: 'src/storage/core/downtimes.ts', was: 'if (arrivedAtMs < fromMs)', becomes: '' }],
  },
  {
    name: 'scan-expires-by-the-clock',
    bug: 'Scans and backups omit a linearizable value that a get still returns.',
    repeats: 'Release 0.8.0',
    caughtBy: linearizableExpiry,
    patches: [
      { file: 'src/scan/partition-pages.ts', was: 'mayBeYounger(read.record)', becomes: 'false' },
      { file: 'src/scan/key-pages.ts', was: 'mayBeYounger(record)', becomes: 'false' },
      { file: 'src/scan/key-pages.ts', was: "stamp === 0 ? 'dead' : 'unknown'", becomes: "'dead'" },
    ],
  },
  {
    name: 'new-disk-acknowledges-writes',
    bug: 'A write relies on a store that another replica has never met, so a returning directory hides the write.',
    repeats: 'Release 0.8.0',
    caughtBy: 'test/simulation/scenarios/replaced-disk.test.ts',
    patches: [
      {
        file: 'src/coordinator/core/write-core.ts',
        was: 'if (!isReliable(state, areRegional(this.#options.groups))) this.#distrustedBits |= bit;',
        becomes: '',
      },
    ],
  },
  {
    name: 'regional-store-counts-everywhere',
    bug: 'A quorum of all regions relies on a new store that has synced only with its own region.',
    repeats: 'Release 0.8.0',
    caughtBy: 'test/simulation/scenarios/replaced-disk.test.ts',
    patches: [
      {
        file: 'src/repair/store-state.ts',
        was: "'rebuilding' : 'regional'",
        becomes: "'rebuilding' : 'provisional'",
      },
    ],
  },
  {
    name: 'copy-restarts-the-age',
    bug: 'A copy of a linearizable value starts at age zero, so a move to new nodes delays its expiry.',
    repeats: 'Release 0.8.0',
    caughtBy: linearizableExpiry,
    patches: [{ file: 'src/replica/value-ages.ts', was: 'lateMs >= lateMsMin', becomes: 'false' }],
  },
];
