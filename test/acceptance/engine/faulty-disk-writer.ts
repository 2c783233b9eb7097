/**
 * Writes through the record store, eight requests at a time, until the disk fails, and then keeps sending requests. Prints each
 * acknowledgment and the final outcome to stdout as JSON lines.
 */

import { crc32 } from 'node:zlib';
import { type PartitionId, partitionId } from '../../../src/core/identity.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { EngineError } from '../../../src/storage/engine.ts';
import { RecordStore } from '../../../src/storage/stores/record-store.ts';
import { openDiskEngine } from './disk-engines.ts';

export type WriterReport =
  | { readonly kind: 'acknowledged'; readonly number: number }
  | { readonly kind: 'failed'; readonly code: string; readonly message: string }
  | {
      readonly kind: 'after';
      readonly acknowledged: number;
      readonly rejectedWithTheSame: number;
      readonly reads: number;
    };

export const writerPartition: PartitionId = partitionId(3);

/** Returns the record that the writer stores for `number`. */
export function recordOf(number: number): Uint8Array {
  return Buffer.alloc(1000 + (number % 500), `record ${number} `);
}

export function keyOf(number: number): Uint8Array {
  return Buffer.from(`bucket\0key-${number}`);
}

async function main(name: string, path: string): Promise<void> {
  const engine = await openDiskEngine(name, path);
  const store = new RecordStore({ engine, crc32, env: systemEnv() });
  let next = 0;
  await Promise.all(Array.from({ length: 8 }, () => writeUntilFailure(store, () => next++)));
  const error = store.failure as EngineError;
  report({ kind: 'failed', code: error.code, message: error.message });

  const after = { acknowledged: 0, rejectedWithTheSame: 0, reads: 0 };
  for (let number = next; number < next + 50; number++) {
    await store.write(writerPartition, keyOf(number), recordOf(number), { sync: number % 2 === 0 }).then(
      () => after.acknowledged++,
      (reason: unknown) => {
        if (reason === error) after.rejectedWithTheSame++;
      },
    );
    try {
      store.read(writerPartition, keyOf(0));
      after.reads++;
    } catch (reason) {
      if (!(reason instanceof EngineError)) throw reason;
    }
  }
  report({ kind: 'after', ...after });
  // Like a node, exit without closing the failed store. Flush stdout first, so that a slow reader gets every line.
  process.stdout.write('', () => process.exit(74));
}

async function writeUntilFailure(store: RecordStore, nextNumber: () => number): Promise<void> {
  while (store.failure === undefined) {
    const number = nextNumber();
    try {
      await store.write(writerPartition, keyOf(number), recordOf(number), { sync: true });
    } catch (error) {
      if (error instanceof EngineError) return;
      throw error;
    }
    report({ kind: 'acknowledged', number });
  }
}

function report(line: WriterReport): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

const [name, path] = process.argv.slice(2);
if (import.meta.main) await main(name as string, path as string);
