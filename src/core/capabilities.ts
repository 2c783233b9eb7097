/** Maps releases to what they can do, as etcd's `capability.go` does. No other file compares release numbers. */

import {
  closedEpochsFormat,
  dataTypesFormat,
  groupsFormat,
  shardsFormat,
  touchesFormat,
  transactionsFormat,
} from './format-numbers.ts';

export type StoredFeature = 'closedEpochs' | 'dataTypes' | 'groups' | 'transactions' | 'touches';

/** The features that need a storage format. An upgraded cluster adopts each format when it first needs the feature. */
export const storedFeatures: Readonly<Record<StoredFeature, number>> = {
  closedEpochs: closedEpochsFormat,
  dataTypes: dataTypesFormat,
  groups: groupsFormat,
  transactions: transactionsFormat,
  touches: touchesFormat,
};

/** The first release that has each capability, as its major and minor version. */
const firstRelease = {
  /** Rejects a write that arrives after its start deadline. */
  startDeadlines: [0, 4],
  /** Reports the members' identities in a bucket's placement. */
  memberIdentities: [0, 5],
  /** Follows today's rules for backdated writes, cleared CRDTs, transaction IDs and export witnesses. */
  currentWriteRules: [0, 5],
  /** Spreads the leaders evenly over a machine's shards, instead of preferring the ring order. */
  evenLeaders: [0, 6],
  /** Forwards an administrative call to the node that it names, instead of running the call itself. */
  forwardedAdminCalls: [0, 6],
  /** Stores its cluster's random ID, and sends it in handshakes and maps. */
  clusterId: [0, 7],
  /** Accepts batches of linearizable writes. */
  lanes: [0, 7],
  /** Reports that it has kept a later last-write-wins version than the one that it received. */
  outrankedReports: [0, 8],
} as const;

export type Capability = keyof typeof firstRelease;

export function isStoredFeature(feature: StoredFeature | Capability): feature is StoredFeature {
  return feature in storedFeatures;
}

/** Returns the oldest release that reads a storage format, or `undefined` if that release has none of the capabilities. */
export function oldestReaderOf(format: number): string | undefined {
  if (format >= touchesFormat) return '0.7.0';
  if (format >= shardsFormat) return '0.5.0';
  return format >= transactionsFormat ? '0.4.0' : undefined;
}

/** Returns true if the release is known to have the capability. An unknown release is `undefined` or empty. */
export function hasCapability(version: string | undefined, capability: Capability): boolean {
  return version !== undefined && version !== '' && !lacksCapability(version, capability);
}

/** Returns true if the release is known to predate the capability. For an unknown release, both functions return false. */
export function lacksCapability(version: string | undefined, capability: Capability): boolean {
  const parts = /^(\d+)\.(\d+)\./.exec(version ?? '');
  if (parts === null) return false;
  const [major, minor] = firstRelease[capability];
  return (Number(parts[1]) - major || Number(parts[2]) - minor) < 0;
}
