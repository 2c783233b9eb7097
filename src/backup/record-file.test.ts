import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterAll, expect, test } from 'vitest';
import { fileOutput } from './record-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'kindred-record-file-'));
afterAll(() => rmSync(directory, { recursive: true }));
const line = `${'x'.repeat(64 * 1024)}\n`;

test.each(['many.jsonl', 'many.jsonl.gz'])(
  '%s accepts any number of lines without a Node.js warning',
  async (name) => {
    const warnings: string[] = [];
    const warned = (warning: Error): void => void warnings.push(warning.message);
    process.on('warning', warned);
    try {
      const path = join(directory, name);
      const file = await fileOutput(path);
      for (let written = 0; written < 20; written++) await file.write(line);
      expect(await file.close()).toBeGreaterThan(0);
      const bytes = readFileSync(path);
      expect((name.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString()).toBe(line.repeat(20));
      expect(warnings).toEqual([]);
    } finally {
      process.off('warning', warned);
    }
  },
);
