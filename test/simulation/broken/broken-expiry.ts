/** Bugs in touches, blind puts and expiry that a program can see. */

import { brokenLifetimes } from './broken-lifetimes.ts';
import type { BrokenVersion } from './broken-version.ts';

export const brokenExpiry: readonly BrokenVersion[] = [
  ...brokenLifetimes,
  {
    name: 'touch-copies-value',
    bug: 'A touch writes the old value as a new version, so it conflicts with other writes or undoes them.',
    repeats: 'Release 0.6.0',
    profile: 'users',
    patches: [
      {
        file: 'src/core/causality/coordinated-touch.ts',
        was: 'import { latestWrittenAt,',
        becomes: 'import { decideWrite, latestWrittenAt,',
      },
      {
        file: 'src/core/causality/coordinated-touch.ts',
        was: 'const dot = nextDot(local, seen, rules.own);',
        becomes: `const causality = { kind: 'context', context: condition ?? contextOf(local) };
          const expiry = expiresAt === undefined ? { kind: 'never' } : { kind: 'at', micros: expiresAt };
          return decideWrite(local, { kind: 'write', value: current.value, causality, expiry, requestId }, rules);
          const dot = undefined;`,
      },
    ],
  },
  {
    name: 'retry-trusts-a-quorum',
    bug: 'A retry reports that its write was not applied, although a cut-off replica has stored the first attempt.',
    repeats: 'Release 0.7.0',
    caughtBy: 'test/simulation/scenarios/rejected-retries.test.ts',
    patches: [{ file: 'src/key-value/write-outcome.ts', was: "level: 'all'", becomes: "level: 'quorum'" }],
  },
  {
    name: 'put-trusts-one-replica',
    bug: "A blind put doesn't read first, so a write that its coordinator has missed remains as a sibling.",
    repeats: 'Release 0.6.0',
    profile: 'users',
    patches: [
      {
        file: 'src/core/causality/read-first.ts',
        was: "intent.value === undefined || policy === 'siblings'",
        becomes: 'intent.value === undefined',
      },
    ],
  },
  {
    name: 'outranked-put-succeeds',
    bug: 'A last-write-wins put is acknowledged although the replicas have kept an earlier put that has a later timestamp.',
    repeats: 'Release 0.7.0',
    profile: 'user-clocks',
    patches: [
      {
        file: 'src/coordinator/core/write-core.ts',
        was: 'if (isOutranked) this.#outrankedBits |= bit;',
        becomes: '',
      },
    ],
  },
  {
    name: 'context-excuses-lower-timestamp',
    bug: 'A last-write-wins write with a context is never stamped again, so it loses to an earlier put that its writer has not read.',
    repeats: 'Release 0.7.0',
    caughtBy: 'test/simulation/directed-plans.test.ts',
    patches: [
      {
        file: 'src/coordinator/restamp.ts',
        was: 'intent.keepsLater !== true',
        becomes: "intent.keepsLater !== true && intent.causality.kind === 'blind'",
      },
    ],
  },
  {
    name: 'retry-describes-itself',
    bug: 'A retry that finds too few replicas reports that its write was not applied, although its first attempt was stored.',
    repeats: 'Release 0.7.0',
    caughtBy: 'test/simulation/directed-plans.test.ts',
    patches: [
      {
        file: 'src/grpc-server/status.ts',
        was: "followsUnknown === true && scopeOf(item) === 'attempt'",
        becomes: 'false',
      },
    ],
  },
  {
    name: 'leader-trusts-own-age',
    bug: 'A leader ignores the ages that other replicas report, so a TTL starts over on a new member.',
    repeats: 'Release 0.6.0',
    profile: 'users',
    patches: [
      {
        file: 'src/linearizable/core/greatest-age.ts',
        was: 'Math.max(own.ageMs(asked), greatestAgeMs(asked, shown))',
        becomes: 'own.ageMs(asked)',
      },
    ],
  },
  {
    name: 'racing-update-undoes-touch',
    bug: 'An update stores the expiration time that it read, although a touch and another update have followed that read.',
    repeats: 'Release 0.7.0',
    profile: 'users',
    patches: [{ file: 'src/key-value/put.ts', was: 'inheritsExpiry: asked.inheritsExpiry,', becomes: '' }],
  },
  {
    name: 'reclaiming-removes-members',
    bug: "A merge takes a reclaimed set's members for removed, so a second restore empties the set.",
    repeats: 'Release 0.7.0',
    profile: 'users',
    patches: [
      {
        file: 'src/core/crdt/unnamed-lifetime.ts',
        was: 'if (isReclaimed === isReclaimedState(b)) return',
        becomes: 'return',
      },
      {
        file: 'src/core/crdt/lifetimes.ts',
        was: 'one.isReclaimed ? refilledFields(one.fields, clocks[side], other.fields) : one.fields',
        becomes: 'one.fields',
      },
    ],
  },
  {
    name: 'reclaiming-needs-all-replicas',
    bug: 'An expired value keeps its space while one of its replicas is down.',
    repeats: 'Release 0.6.0',
    profile: 'users',
    patches: [
      {
        file: 'src/repair/expiry/expired-values.ts',
        was: 'if (!replicas.includes(self))',
        becomes:
          'if (!replicas.includes(self) || replicas.some((node) => node !== self && !peers.isUp(node)))',
      },
    ],
  },
  {
    name: 'slow-clock-ends-sessions',
    bug: 'A node whose clock is behind the majority adds TTLs to its own time, so its puts and touches end values early.',
    repeats: 'Release 0.7.0',
    profile: 'user-clocks',
    patches: [
      {
        file: 'src/core/causality/cluster-time.ts',
        was: 'Math.max(own, majority.earliestMicros)',
        becomes: 'own',
      },
    ],
  },
  {
    name: 'watch-trusts-own-clock',
    bug: 'A watch through a node whose clock is ahead reports live keys as deleted.',
    repeats: 'Release 0.7.0',
    profile: 'user-clocks',
    patches: [
      {
        file: 'src/watch/api/client-watch.ts',
        was: 'nowMicros: this.#deps.clusterTime.nowMicros()',
        becomes: 'nowMicros: this.#deps.env.clock.wallMicros()',
      },
    ],
  },
  {
    name: 'reclaiming-trusts-own-clock',
    bug: 'A node whose clock is ahead drops live values, and its tombstones spread to the other replicas.',
    repeats: 'Data loss through TTLs after a clock jump',
    profile: 'users',
    patches: [
      {
        file: 'src/repair/expiry/expiry-sweep.ts',
        was: 'this.#deps.confirmedMicros()',
        becomes: 'nowSecond * 1e6',
      },
      {
        file: 'src/repair/expiry/expiry-sweep.ts',
        was: 'this.#deps.clusterTime.nowMicros()',
        becomes: 'this.#deps.env.clock.wallMicros()',
      },
      {
        file: 'src/repair/expiry/expired-values.ts',
        was: 'if (!tombstones.hasLivedOut(place, bytes)) return false;',
        becomes: '',
      },
    ],
  },
];
