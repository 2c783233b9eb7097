import type { ClientCalls } from '../client-calls.ts';
import { KnownKey } from '../known-key.ts';
import { drawWrite, pickNode } from '../operation-draw.ts';

/** Writes each key exactly once, so that no later write can hide a lost one. The client's only key is the prefix of those keys. */
export async function ledgerTurn(calls: ClientCalls): Promise<void> {
  const { bucket, key: prefix } = (calls.keys[0] as KnownKey).name;
  const known = new KnownKey({ bucket, key: `${prefix}${calls.begun}` });
  const causality = { kind: 'blind', mode: 'reject', named: true } as const;
  // Use the bucket's level and durability: QUORUM, with an fsync on each replica that counts toward it.
  const drawn = drawWrite(calls, known, { causality, level: 'quorum', timeoutMs: 1_000 });
  await calls.write({ ...drawn, durability: 'sync-quorum', durabilityNamed: false }, pickNode(calls));
}
