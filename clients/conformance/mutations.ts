/**
 * Mutations test whether the conformance suite detects server bugs. Each one patches the server's source as Node loads it
 * (mutate.ts), to introduce one client-visible bug. At least one case in the mutation's groups must fail.
 */

import type { BrokenVersion } from '../../test/simulation/broken/broken-version.ts';

export interface Mutation extends BrokenVersion {
  /** The groups of cases to run. */
  readonly groups: readonly string[];
}

const contextToken = 'src/core/causality/record-codec.ts';
const requestChoices = 'src/api/key-value/request-options.ts';
const status = 'src/grpc-server/status.ts';

export const mutations: readonly Mutation[] = [
  {
    name: 'wrong-code',
    bug: 'an existing key is rejected with ALREADY_EXISTS instead of FAILED_PRECONDITION',
    repeats: 'servers that choose a status code by its name instead of by their documentation',
    groups: ['blind modes'],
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
    groups: ['errors', 'limits'],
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
    groups: ['siblings'],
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
    groups: ['siblings', 'errors'],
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
    groups: ['siblings'],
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
    groups: ['request ids'],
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
    groups: ['sessions'],
    patches: [
      {
        file: 'src/api/key-value/operation.ts',
        was: "          : this.node.tokens.decode(options.minContext, recordKey, 'options.min_context'),",
        becomes: '          : undefined,',
      },
    ],
  },
  {
    name: 'versions-held-always-1',
    bug: 'a concurrent write reports that it has no siblings',
    repeats: 'updates that leave concurrent writes unmerged',
    groups: ['siblings', 'blind modes'],
    patches: [
      {
        file: 'src/core/causality/record.ts',
        was: '  return distinctVersions(record).length + (hasLiveState(record, version.writtenAt) ? 1 : 0);',
        becomes: '  return 1;',
      },
    ],
  },
  {
    name: 'outcome-not-applied',
    bug: 'a write that may have been applied is reported as not applied',
    repeats: 'a common Jepsen finding: reported failures that actually succeeded',
    groups: ['cancellation'],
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
    groups: ['siblings'],
    patches: [
      {
        file: 'src/api/key-value/read-response.ts',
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
    groups: ['data types'],
    patches: [
      {
        file: 'src/core/causality/coordinated-update.ts',
        was: '  const earlier = local && requestId && earlierAttempt(local, requestId, rules);',
        becomes: '  const earlier = undefined as any;',
      },
      {
        file: 'src/core/causality/coordinated-update.ts',
        was: '  const { attempt } = rules;',
        becomes: '  const attempt = undefined as any;',
      },
    ],
  },
  {
    name: 'placement-shifted',
    bug: 'the placement table starts at the second partition',
    repeats: 'off-by-one disagreements between clients and servers',
    groups: ['direct routing'],
    patches: [
      {
        file: 'src/api/admin/topology-service.ts',
        was: '          homes: Array.from(placement.replicaIndexes),',
        becomes: '          homes: Array.from(placement.replicaIndexes).slice(replication),',
      },
    ],
  },
  {
    name: 'placement-frozen',
    bug: 'the placement table never changes after the first request',
    repeats: 'caches that are never invalidated',
    groups: ['changing owners'],
    patches: [
      {
        file: 'src/api/admin/topology-service.ts',
        was: '        const placement = placementFor(stableOwnerClass(replication));\n        return {',
        becomes:
          '        const first = (placementFor as any).first ??= new Map();\n        const placement = first.get(replication) ?? placementFor(stableOwnerClass(replication));\n        first.set(replication, placement);\n        return {',
      },
    ],
  },
  {
    name: 'scan-begins-anew',
    bug: 'a resumed scan restarts from the beginning',
    repeats: 'pages of results that overlap',
    groups: ['find and follow'],
    patches: [
      {
        file: 'src/api/scan/scan-stream.ts',
        was: 'resumeToken.length === 0',
        becomes: 'resumeToken.length >= 0',
      },
    ],
  },
  {
    name: 'watch-begins-anew',
    bug: 'a resumed watch omits the changes that it missed',
    repeats: 'caches that stay stale after a reconnect',
    groups: ['find and follow'],
    patches: [
      {
        file: 'src/api/watch/watch-service.ts',
        was: 'isCurrentWanted: includeCurrent, resume }',
        becomes: 'isCurrentWanted: includeCurrent, resume: resume && undefined }',
      },
    ],
  },
  {
    name: 'lock-of-two',
    bug: 'a put that requires an absent key overwrites an existing value',
    repeats: 'locks with two simultaneous holders',
    groups: ['linearizable'],
    patches: [
      {
        file: 'src/core/linearizable/key-request.ts',
        was: "    case 'absent':\n      return value === undefined;",
        becomes: "    case 'absent':\n      return true;",
      },
    ],
  },
  {
    name: 'refused-by-itself',
    bug: 'a retried conditional write is rejected because of its own first attempt',
    repeats: 'compare-and-set operations that cannot be retried after a lost response',
    groups: ['linearizable'],
    patches: [
      {
        file: 'src/core/linearizable/key-request.ts',
        was: '  const seen = mark && findRequest(state.requests, mark);',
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
