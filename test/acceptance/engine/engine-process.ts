/**
 * A child process for kill tests. It opens an engine, reports `open`, then writes numbered keys and reports each acknowledgment.
 * With `hold`, it only keeps the store open.
 */

import { openDiskEngine } from './disk-engines.ts';

export interface EngineProcessOrder {
  readonly name: string;
  readonly path: string;
  readonly task: 'hold' | 'write-synced' | 'write-buffered';
}

export type EngineProcessReport = { readonly open: true } | { readonly acknowledged: number };

// Don't use once(), because this listener keeps the process alive while it holds the store.
process.on('message', async ({ name, path, task }: EngineProcessOrder) => {
  const engine = await openDiskEngine(name, path);
  process.send?.({ open: true } satisfies EngineProcessReport);
  if (task === 'hold') return;
  for (let number = 0; ; number++) {
    const key = Buffer.from(`key-${String(number).padStart(8, '0')}`);
    await engine.write([{ kind: 'put', key, value: Buffer.from(String(number)) }], {
      sync: task === 'write-synced',
    });
    process.send?.({ acknowledged: number } satisfies EngineProcessReport);
  }
});
