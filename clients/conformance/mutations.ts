/**
 * Mutations test whether the conformance suite detects server bugs. Each one patches the server's source as Node loads it
 * (mutate.ts), to introduce one client-visible bug. The mutation's case must then fail with the expected symptom.
 */

import type { BrokenVersion } from '../../test/simulation/broken/broken-version.ts';

export interface Mutation extends BrokenVersion {
  /** The mutations of a batch are planted in the same cluster, so none of them may cause or hide another one's symptom. */
  readonly batch: number;
  /** The start of the title of the case that must fail. */
  readonly caughtBy: string;
  /** Matches the description of that failure. */
  readonly symptom: RegExp;
}

const contextToken = 'src/core/causality/record-codec.ts';
const requestChoices = 'src/key-value/request-options.ts';
const status = 'src/grpc-server/status.ts';

export const mutations: readonly Mutation[] = [
  {
    name: 'wrong-code',
    bug: 'an existing key is rejected with ALREADY_EXISTS instead of FAILED_PRECONDITION',
    repeats: 'servers that choose a status code by its name instead of by their documentation',
    batch: 1,
    caughtBy: 'blind modes: REJECT fails if the key has a value',
    symptom: /code is "ALREADY_EXISTS"/,
    patches: [
      {
        file: 'src/grpc-server/failure-status.ts',
        was: "  'key-exists': (failure) =>\n    notApplied(\n      status.FAILED_PRECONDITION,",
        becomes: "  'key-exists': (failure) =>\n    notApplied(\n      status.ALREADY_EXISTS,",
      },
    ],
  },
  {
    name: 'detail-missing',
    bug: 'failed unary calls have no ErrorDetail',
    repeats: 'proxies that drop the trailer grpc-status-details-bin',
    batch: 2,
    caughtBy: 'errors: an unknown bucket',
    symptom: /hasDetail is false/,
    patches: [
      {
        file: status,
        was: '  if (detail !== undefined) {\n    const packed',
        becomes: '  if (detail === null) {\n    const packed',
      },
    ],
  },
  {
    name: 'context-dropped',
    bug: 'a read returns no context',
    repeats: 'stores whose clients overwrite what they have not read',
    batch: 3,
    caughtBy: 'basics: a key that was never written',
    symptom: /answer\.ok\.context is ""/,
    patches: [
      {
        file: contextToken,
        was: '  encode(context: CausalContext, recordKey: Uint8Array): Uint8Array {\n    return encodeContext',
        becomes:
          '  encode(context: CausalContext, recordKey: Uint8Array): Uint8Array {\n    if (recordKey.length > 0) return new Uint8Array(0);\n    return encodeContext',
      },
    ],
  },
  {
    name: 'context-of-any-key',
    bug: 'contexts are not bound to their key',
    repeats: 'Riak before vector clocks were bound to anything',
    batch: 1,
    caughtBy: 'siblings: a context from another key',
    symptom: /put: answer has no error/,
    patches: [
      {
        file: contextToken,
        was: '    bound.set(recordKey, prefix.length);',
        becomes: '    bound.fill(0, prefix.length);',
      },
    ],
  },
  {
    name: 'context-ignored',
    bug: 'a put with a context is executed as a blind write',
    repeats: 'lost updates in stores that default to last-write-wins',
    batch: 2,
    caughtBy: 'siblings: two puts with one context',
    symptom: /versionsHeld is 1, expected 2/,
    patches: [
      {
        file: requestChoices,
        was: '    if (context !== undefined) return { kind:',
        becomes: '    if (context === null) return { kind:',
      },
    ],
  },
  {
    name: 'request-id-ignored',
    bug: 'a retried write is applied twice',
    repeats: 'every counter that was incremented twice',
    batch: 2,
    caughtBy: 'request ids: the same write sent twice',
    symptom: /put: answer\.ok\.dot\./,
    patches: [
      {
        file: requestChoices,
        was: '  return new Uint8Array(id);',
        becomes: '  return undefined;',
      },
    ],
  },
  {
    name: 'min-context-ignored',
    bug: 'a read returns an older state than the client has seen',
    repeats: 'stale reads in sessions that are not enforced',
    batch: 1,
    caughtBy: 'sessions: an explicit min_context',
    symptom: /state is "ABSENT", expected "FOUND"/,
    patches: [
      {
        file: 'src/key-value/operation.ts',
        was: "          : this.node.tokens.decode(options.minContext, recordKey, 'options.min_context'),",
        becomes: '          : undefined,',
      },
    ],
  },
  {
    name: 'versions-held-always-1',
    bug: 'a concurrent write reports that it has no siblings',
    repeats: 'updates that leave concurrent writes unmerged',
    batch: 3,
    caughtBy: 'blind modes: ADD_SIBLING supersedes nothing',
    symptom: /versionsHeld is 1, expected 2/,
    patches: [
      {
        file: 'src/core/causality/record.ts',
        was: '  return distinctVersions(record).length + (hasLiveState(record, nowMicros) ? 1 : 0);',
        becomes: '  return 1;',
      },
    ],
  },
  {
    name: 'outcome-not-applied',
    bug: 'a write that may have been applied is reported as not applied',
    repeats: 'a common Jepsen finding: reported failures that actually succeeded',
    batch: 1,
    caughtBy: 'cancellation: if the replicas are unresponsive',
    symptom: /outcome is "NOT_APPLIED", expected "UNKNOWN"/,
    patches: [
      {
        file: status,
        was: '      ? unknown\n        ? WireOutcome.WRITE_OUTCOME_UNKNOWN\n',
        becomes: '      ? unknown\n        ? WireOutcome.WRITE_OUTCOME_NOT_APPLIED\n',
      },
    ],
  },
  {
    name: 'deletions-hidden',
    bug: 'a deletion that is concurrent with a value is not returned as a sibling',
    repeats: 'deleted items that come back in the cart',
    batch: 1,
    caughtBy: 'siblings: a value survives a concurrent deletion',
    symptom: /versions is .*, expected 2 items/,
    patches: [
      {
        file: 'src/key-value/read-response.ts',
        was: '  const versions = state.versions.map((version) =>',
        becomes:
          '  const live = state.versions.filter((version) => isLive(version, nowMicros));\n  const versions = live.map((version) =>',
      },
    ],
  },
  {
    name: 'update-counted-again',
    bug: 'a retried counter update is applied twice',
    repeats: 'counters that cannot be retried, as in Cassandra',
    batch: 1,
    caughtBy: 'data types: a change whose responses are lost',
    symptom: /value is "\d+", expected "3"/,
    patches: [
      {
        file: 'src/core/causality/coordinated-update.ts',
        was: '  const earlier = local && requestId && earlierAttempt(local, requestId, rules);',
        becomes: '  const earlier = undefined as any;',
      },
      {
        file: 'src/core/causality/read-first.ts',
        was: 'if (attempt !== undefined)',
        becomes: 'if (false)',
      },
    ],
  },
  {
    name: 'placement-shifted',
    bug: 'the placement table starts at the second partition',
    repeats: 'off-by-one disagreements between clients and servers',
    batch: 2,
    caughtBy: 'direct routing: the client places keys',
    symptom: /placement: /,
    patches: [
      {
        file: 'src/admin/topology-service.ts',
        was: '    homes,\n',
        becomes: '    homes: homes.slice(homes.length / partitions),\n',
      },
    ],
  },
  {
    name: 'placement-frozen',
    bug: 'the placement table never changes after the node starts',
    repeats: 'caches that are never invalidated',
    batch: 1,
    caughtBy: 'changing owners: keys stay readable',
    symptom: /placement: answer\.ok\.homes/,
    patches: [
      // Every node must be stale, because the client may fetch the table from a node that it hasn't asked before.
      {
        file: 'src/admin/topology-service.ts',
        was: 'const { buckets, hash64 } = layout;',
        becomes:
          'const { buckets, hash64 } = layout;\n  const first = new Map([...buckets.values()].map((bucket) => [bucket.replication, layout.placementFor(stableClassOf(bucket))]));',
      },
      {
        file: 'src/admin/topology-service.ts',
        was: 'placementMessage(dependencies, placementOf(bucket), region, endpoints)',
        becomes: 'placementMessage(dependencies, first.get(bucket.replication), region, endpoints)',
      },
    ],
  },
  {
    name: 'scan-begins-anew',
    bug: 'a resumed scan restarts from the beginning',
    repeats: 'pages of results that overlap',
    batch: 2,
    caughtBy: 'find and follow: a scan that stopped at its limit',
    symptom: /items\[\d+\] is .*, expected anything else/,
    patches: [
      {
        file: 'src/scan/api/scan-stream.ts',
        was: 'resumeToken.length === 0',
        becomes: 'resumeToken.length >= 0',
      },
    ],
  },
  {
    name: 'watch-begins-anew',
    bug: 'a resumed watch omits the changes that it missed',
    repeats: 'caches that stay stale after a reconnect',
    batch: 3,
    caughtBy: 'find and follow: a watch resumes on another node',
    symptom: /items has 0 matching items/,
    patches: [
      {
        file: 'src/watch/api/watch-service.ts',
        was: 'resume, strength,',
        becomes: 'resume: undefined, strength,',
      },
    ],
  },
  {
    name: 'lock-of-two',
    bug: 'a put that requires an absent key overwrites an existing value',
    repeats: 'locks with two simultaneous holders',
    batch: 2,
    caughtBy: 'linearizable: exactly one of several puts',
    symptom: /applied is true, expected false/,
    patches: [
      {
        file: 'src/linearizable/core/key-request.ts',
        was: "    case 'absent':\n      return value === undefined;",
        becomes: "    case 'absent':\n      return true;",
      },
    ],
  },
  {
    name: 'refused-by-itself',
    bug: 'a retried conditional write is rejected because of its own first attempt',
    repeats: 'compare-and-set operations that cannot be retried after a lost response',
    batch: 1,
    caughtBy: 'linearizable: a conditional put succeeds even if',
    symptom: /applied is false, expected true/,
    patches: [
      {
        file: 'src/linearizable/core/key-request.ts',
        was: "  const seen = listed?.kind === 'unseen' ? recall(state, request) : listed;",
        becomes: '  const seen = undefined as ReturnType<typeof findRequest> | undefined;',
      },
    ],
  },
];

/** Throws for an unknown name, and lists the valid ones. */
export function mutationOf(name: string): Mutation {
  const found = mutations.find((mutation) => mutation.name === name);
  if (found !== undefined) return found;
  throw new Error(
    `unknown mutation "${name}". Valid names:\n${mutations.map((each) => `  ${each.name}\n`).join('')}`,
  );
}
