/**
 * Does the suite catch fish? A mutation is the server with one bug in what it tells its clients: a patch of its source, made
 * while Node loads it (mutate.ts). At least one case of the groups that it names must fail.
 */

import type { BrokenVersion } from '../../test/simulation/broken/broken-version.ts';

export interface Mutation extends BrokenVersion {
  /** Only these groups are played. */
  readonly groups: readonly string[];
}

const contextToken = 'src/core/causality/record-codec.ts';
const requestChoices = 'src/api/key-value/request-options.ts';
const status = 'src/grpc-server/status.ts';

export const mutations: readonly Mutation[] = [
  {
    name: 'wrong-code',
    bug: 'an existing key is refused with ALREADY_EXISTS in place of FAILED_PRECONDITION',
    repeats: 'servers that follow the word and not their documentation',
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
    bug: 'failures of unary calls come without an ErrorDetail',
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
    bug: 'a read answers with no context',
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
    bug: 'a put with a context is carried out as a blind one',
    repeats: 'lost updates of every store with last-write-wins by default',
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
    bug: 'a write that is sent again counts again',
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
    bug: 'a read answers an older state than the client has seen',
    repeats: 'stale reads behind a "session" that nobody checks',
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
    bug: 'a write that raced is told that it did not',
    repeats: 'updates that are content with half of what was written',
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
    repeats: 'what Jepsen found in nearly every store: failures that were none',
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
    bug: 'a deletion that raced a value is not shown beside it',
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
    bug: 'a change of a counter that is sent again counts again',
    repeats: 'counters that cannot be retried, as those of Cassandra',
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
    bug: 'the table of homes begins with the second partition',
    repeats: 'clients and servers that count from different ends',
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
    bug: 'the table of homes stays as it was when a client first asked',
    repeats: 'caches that nobody empties',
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
    bug: 'a scan that goes on begins at the start',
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
    bug: 'a watch that goes on says nothing of what has changed meanwhile',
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
    bug: 'a put where nothing may be replaces what is there',
    repeats: 'locks that two hold at once',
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
    bug: 'a write under a condition that is sent again is refused, because of what it wrote the first time',
    repeats: 'every compare-and-set that nobody may repeat after a lost answer',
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

/** Throws for a name that none has, and lists those that there are. */
export function mutationOf(name: string): Mutation {
  const found = mutations.find((mutation) => mutation.name === name);
  if (found !== undefined) return found;
  throw new Error(
    `no mutation is called "${name}". There are:\n${mutations.map((each) => `  ${each.name}\n`).join('')}`,
  );
}
