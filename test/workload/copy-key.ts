/** Restores one key under another name. */

import { type ExportedRecord, ExportRequest, ImportRequest } from '../../src/gen/kindred/v1/export.ts';
import type { ExportingTransport } from './exporter.ts';
import type { TypedKey } from './typed-key.ts';

const options = { timeoutMs: 5_000 };

/** Imports the record of `from` as that of `to`. Returns false if the export or the import failed. */
export async function copyKey(node: ExportingTransport, from: TypedKey, to: TypedKey): Promise<boolean> {
  const range = { bucket: from.bucket, start: Buffer.from(from.key), end: Buffer.from(`${from.key}\0`) };
  const found: ExportedRecord[] = [];
  await node.export(ExportRequest.fromPartial({ range }), options, ({ records }) => found.push(...records));
  const records = found.map((record) => ({
    ...record,
    key: { bucket: to.bucket, key: Buffer.from(to.key) },
  }));
  let isCopied = false;
  await node.import(ImportRequest.fromPartial({ records }), options, ({ merged }) => {
    isCopied = merged === 1;
  });
  return isCopied;
}
