import { expect, test } from 'vitest';
import { joinClocks, type VectorClock } from '../../core/causality/clocks.ts';
import type { CausalContext, VersionedRecord } from '../../core/causality/record.ts';
import { nodeId, replicaId } from '../../core/identity.ts';
import { absentDigest, ReadCore } from './read-core.ts';
import type { ReadCoreOptions, ReadStep } from './read-options.ts';

/** Each letter is a write by a different actor, so "xy" has two siblings. The letters are the digest, and "-" means absent. */
function recordOf(letters: string): VersionedRecord | undefined {
  if (letters === '-') return undefined;
  let clock: VectorClock = [];
  const dots = [...letters].sort().map((letter) => ({
    replica: replicaId(letter.charCodeAt(0)),
    epoch: 1,
    counter: 1,
  }));
  for (const dot of dots) clock = joinClocks(clock, [dot]);
  const value = new Uint8Array();
  return {
    clock,
    versions: dots.map((dot) => ({
      dot,
      clock: [],
      value,
      writtenAt: 1,
      expiresAt: undefined,
      requestId: undefined,
    })),
  };
}

function lettersOf(record: VersionedRecord | undefined): string {
  return record === undefined
    ? '-'
    : record.versions.map(({ dot }) => String.fromCharCode(dot.replica)).join('');
}

function digestOf(letters: string): string {
  return letters === '-' ? absentDigest : letters;
}

function showStep(step: ReadStep): string {
  switch (step.kind) {
    case 'ask':
      return `ask ${step.records.join('')}/${step.digests.join('')}`;
    case 'repair':
      return `repair ${step.nodes.join('')} with ${lettersOf(step.record)}`;
    case 'answer':
      return `return ${lettersOf(step.record)}`;
    default:
      return step.kind;
  }
}

interface Shape extends Partial<ReadCoreOptions> {
  /** The candidates, which are all of the key's replicas. */
  readonly nodes?: string;
  readonly required?: number;
  readonly restoreResponses?: number;
}

function coreOf(options: Shape = {}): ReadCore {
  const { nodes = 'ABC', required = 2, restoreResponses = 2, ...rest } = options;
  const candidates = [...nodes].map(nodeId);
  return new ReadCore({
    candidates,
    groups: [{ nodes: candidates, responses: required }],
    blockingRepair: true,
    minContext: undefined,
    policy: 'siblings',
    digestOf: (record) => digestOf(lettersOf(record)),
    restoreFrom: [{ nodes: candidates, responses: restoreResponses }],
    ...rest,
  });
}

/**
 * Plays a scenario. Each line has an event, an arrow and the expected steps. The events are `A: xy` (record), `A# xy` (digest), `A!
 * lost` (failure), `A+` (acknowledged repair), `hedge` and `weaken 1`.
 */
function play(core: ReadCore, scenario: string): void {
  for (const line of scenario.trim().split('\n')) {
    const [event = '', expected = ''] = line.trim().split(/\s*->\s*/);
    const node = nodeId(event[0] ?? '');
    const text = event.slice(2).trim();
    let steps: string[] = [];
    if (event === 'hedge') steps = [showStep(core.hedge())];
    else {
      if (event.startsWith('weaken'))
        core.weaken([{ nodes: [...'ABC'].map(nodeId), responses: Number(event.slice(7)) }], false);
      else if (event[1] === ':') core.responseRecord(node, recordOf(text), digestOf(text));
      else if (event[1] === '#') core.responseDigest(node, digestOf(text));
      else if (event[1] === '!') core.failed(node, text as 'lost');
      else if (event[1] === '+') core.repaired(node);
      // Like `ReadRun`, step again after a repair, because the result may already be available.
      let step: string;
      do {
        step = showStep(core.step());
        steps.push(step);
      } while (step.startsWith('repair'));
    }
    expect(`${event} -> ${steps.join(', ')}`).toBe(`${event} -> ${expected}`);
  }
}

const scenarios: readonly (readonly [string, Shape, string])[] = [
  ['digests agree', {}, 'start -> ask A/B\n A: x -> wait\n B# x -> return x'],
  [
    'does not fetch a record that a repaired replica originally returned',
    { nodes: 'ABCD', required: 3 },
    `start -> ask A/BC
     A: x -> wait
     B# y -> wait
     C# y -> ask B/
     B: y -> repair ABC with xy, wait
     B+ -> wait
     A+ -> wait
     C+ -> return xy`,
  ],
  [
    'ignores the late record of a replica whose repair has failed',
    { nodes: 'ABCDE', required: 3 },
    `start -> ask A/BC
     A: x -> wait
     B# y -> wait
     C# y -> ask B/
     B: y -> repair ABC with xy, wait
     B! lost -> ask D/
     D: x -> ask C/
     C! lost -> ask E/
     C: y -> wait
     E: x -> return x`,
  ],
  [
    'an absent key needs as many responses as a present one',
    {},
    'start -> ask A/B\n A: - -> wait\n B# - -> return -',
  ],
  [
    'fetches, merges and repairs before responding when digests differ',
    {},
    'start -> ask A/B\n A: x -> wait\n B# y -> ask B/\n B: y -> repair AB with xy, wait\n A+ -> wait\n B+ -> return xy',
  ],
  [
    'repairs a replica that has no record',
    {},
    'start -> ask A/B\n A: - -> wait\n B# y -> ask B/\n B: y -> repair A with y, wait\n A+ -> return y',
  ],
  [
    'queries another replica after a failure',
    {},
    'start -> ask A/B\n A! lost -> ask C/\n B# x -> wait\n C: x -> return x',
  ],
  [
    'the level is unmet when no replica is left to query',
    {},
    'start -> ask A/B\n A! lost -> ask C/\n C! lost -> unmet\n weaken 1 -> wait\n B# x -> ask B/\n B: x -> return x',
  ],
  [
    'a failed repair discards the response of its replica and queries a third',
    {},
    'start -> ask A/B\n A: x -> wait\n B# - -> repair B with x, wait\n B! timed-out -> ask C/\n C: x -> return x',
  ],
  [
    'a repaired replica is repaired again, and does not count until then, if a third has newer data',
    {},
    `start -> ask A/B
     A: x -> wait
     B# y -> ask B/
     B: y -> repair AB with xy, wait
     A+ -> wait
     B! timed-out -> ask C/
     C: z -> repair AC with xyz, wait
     C+ -> wait
     A+ -> return xyz`,
  ],
  [
    'an in-flight repair counts only for the record it sent if a hedged response adds data',
    {},
    `start -> ask A/B
     A: x -> wait
     B# - -> repair B with x, wait
     hedge -> ask C/
     C: z -> repair AC with xz, wait
     B+ -> repair B with xz, wait
     A+ -> wait
     C+ -> return xz`,
  ],
  [
    'does not wait for a repair that the level does not require',
    {},
    'start -> ask A/B\n hedge -> ask C/\n A: x -> wait\n C: - -> repair C with x, wait\n B# x -> return x',
  ],
  [
    'fails when only a digest remains and no replica is left to query',
    {},
    'start -> ask A/B\n A! lost -> ask C/\n C! lost -> unmet',
  ],
  [
    'a replica whose record cannot be fetched no longer counts',
    {},
    'start -> ask A/B\n A: x -> wait\n B# y -> ask B/\n B! record-corrupt -> ask C/\n C: x -> repair B with x, return x',
  ],
  [
    'restores a corrupt replica only from enough intact replicas',
    { required: 1, restoreResponses: 2 },
    'start -> ask A/\n A! record-corrupt -> ask B/\n B: x -> return x',
  ],
  [
    'with a single replica, a corrupt record is an error rather than an absent key',
    { nodes: 'A', required: 1, restoreResponses: 0 },
    'start -> ask A/\n A! record-corrupt -> unmet',
  ],
  ['fewer candidates than required responses', { nodes: 'A' }, 'start -> unmet'],
  [
    'does not repair before responding below QUORUM',
    { required: 1, blockingRepair: false },
    'start -> ask A/\n A: x -> return x',
  ],
  [
    'ignores unexpected responses',
    {},
    `start -> ask A/B
     C: x -> wait
     A: x -> wait
     A: y -> wait
     A! lost -> wait
     B+ -> wait
     B# x -> return x
     B! lost -> return x`,
  ],
  [
    'stops querying a replica that sends digests instead of its record',
    {},
    'start -> ask A/B\n A: x -> wait\n B# y -> ask B/\n B# z -> ask C/\n C: x -> return x',
  ],
];

for (const [name, options, scenario] of scenarios) {
  test(name, () => play(coreOf(options), scenario));
}

test('queries all replicas for min_context before giving up, and stops once it is covered', () => {
  const record = recordOf('z') as VersionedRecord;
  const minContext: CausalContext = { clock: record.clock, dots: [], writtenAt: 0 };
  const options = { required: 1, blockingRepair: false, minContext };
  play(coreOf(options), 'start -> ask A/\n A: x -> ask BC/\n B: - -> wait\n C: x -> context-not-reached');
  play(coreOf(options), 'start -> ask A/\n A: x -> ask BC/\n C: xz -> return xz');
  play(
    coreOf(options),
    'start -> ask A/\n A: x -> ask BC/\n B! lost -> wait\n C! lost -> context-not-reached',
  );
});

test('the report counts the replicas whose original response matched the result', () => {
  const core = coreOf();
  play(
    core,
    'start -> ask A/B\n A: - -> wait\n B# x -> ask B/\n B: x -> repair A with x, wait\n A+ -> return x',
  );
  expect({ agreed: core.agreed, answered: core.answered, asked: core.asked }).toEqual({
    agreed: 1,
    answered: 2,
    asked: 2,
  });
  expect(core.behind()).toEqual([]);
});

test('stale replicas with no repair in flight need background repair', () => {
  const core = coreOf({ required: 1, blockingRepair: false });
  play(core, 'start -> ask A/\n hedge -> ask B/\n A! record-corrupt -> wait\n B: x -> return x');
  expect(core.behind()).toEqual(['A']);
});
