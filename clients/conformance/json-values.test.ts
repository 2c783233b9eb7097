/**
 * Checks the JSON contract (docs/reference/clients.md) by letting each client read and update what the others wrote.
 * `JSON_RECORDS` and `PROPERTY_SEED` select the generated values.
 */

import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { TestServer } from '../typescript/src/test-server.ts';
import { startServer } from '../typescript/test/support/test-server.ts';
import { plainEnvironment } from './bed-certificates.ts';
import { distantRecords, meaningOf, records, timesIn } from './json-records.ts';
import { type Language, languages, missingFor } from './languages.ts';
import { startTestee } from './suite.ts';
import type { Response, Testee } from './testee.ts';

/** The order that every testee builds from its language's own types. */
const sample =
  '{"id":1234567890123456789,"paid":false,"note":"<é😀>","price":0.1,"coupon":null,"tags":[],"counts":{"a":1},"items":[{"name":"tea"}]}';
const paid = (json: string): string => json.replace('false', 'true').replace('}]', '},{"name":"receipt"}]');
const failure = (text: string): object => ({ error: { message: expect.stringContaining(text) } });
const numRuns = Number(process.env['JSON_RECORDS'] ?? 40);
const testees = new Map<Language, Testee>();
let server: TestServer;

/** Parses JSON, but keeps the digits of each number. */
function exactly(json: string): unknown {
  return JSON.parse(json, (_name, value, context?: { source: string }) =>
    typeof value === 'number' ? { digits: context?.source } : value,
  );
}

async function expectStored(key: string, json: string): Promise<void> {
  const read = await server.client.get('default', key);
  expect(read.state === 'found' && exactly(read.value.text()), key).toEqual(exactly(json));
}

function order(language: Language, action: string, key: string, bucket = 'default'): Promise<Response> {
  const request = { op: 'typed', method: 'order', client: 'a', action, bucket, key: btoa(key) };
  return (testees.get(language) as Testee).ask(request);
}

/** Lets a client read a record into its own types, and returns what it writes for them. */
async function copy(language: Language, key: string, json: string): Promise<string> {
  await server.client.put('default', key, json);
  expect(await order(language, 'copy', key), `${language} reads ${json}`).toMatchObject({ ok: {} });
  const read = await server.client.get('default', key);
  const written = read.state === 'found' ? read.value.text() : read.state;
  expect(meaningOf(written), `${language} turns ${json} into ${written}`).toEqual(meaningOf(json));
  return written;
}

describe('JSON values', { tags: 'slow' }, () => {
  beforeAll(async () => {
    server = await startServer();
    for (const language of languages) {
      const started =
        (await missingFor(language)) ??
        (await startTestee(language, { environment: plainEnvironment }).catch(String));
      if (typeof started !== 'string') {
        testees.set(language, started.testee);
        await started.testee.ask({ op: 'connect', client: 'a', url: server.endpoint, timeoutMs: 60_000 });
      } else if (process.env['CONFORMANCE_CLIENTS'] === 'all' || language === 'typescript')
        expect.fail(started);
      else process.stderr.write(`conformance left out ${language}: ${started}\n`);
    }
  });

  afterAll(async () => {
    for (const testee of testees.values()) await testee.end();
    await server.stop();
  });

  describe.for(languages)('%s', (language) => {
    const hasFixedFields = ['go', 'java', 'rust'].includes(language);
    const check = (name: string, run: (key: string) => Promise<void>): void =>
      test(name, ({ skip }) => (testees.has(language) ? run(`${language} ${name}`) : skip()));

    check('reads and updates the values of every client', async (key) => {
      for (const writer of testees.keys()) {
        expect(await order(writer, 'put', key), writer).toMatchObject({ ok: {} });
        await expectStored(key, sample);
        expect(await order(language, 'pay', key)).toMatchObject({ ok: { id: '1234567890123456789' } });
        await expectStored(key, paid(sample));
      }
    });

    check('writes generated values that every client reads unchanged', async (key) => {
      const property = fc.asyncProperty(records, async (json) => {
        const written = await copy(language, key, json);
        for (const reader of testees.keys()) await copy(reader, key, written);
      });
      await fc.assert(property, { numRuns, endOnFailure: true });
    });

    if (language === 'go' || language === 'java')
      check('writes every time with its seconds', async (key) => {
        const property = fc.asyncProperty(records, async (json) => {
          for (const time of timesIn(await copy(language, key, json)))
            expect(time).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d/);
        });
        await fc.assert(property, { numRuns, endOnFailure: true });
      });

    check('keeps or rejects a year that RFC 3339 lacks', async (key) => {
      const property = fc.asyncProperty(distantRecords, async (json) => {
        if (language !== 'go') return void (await copy(language, key, json));
        await server.client.put('default', key, json);
        expect(await order(language, 'copy', key)).toMatchObject(failure('$.time'));
      });
      await fc.assert(property, { numRuns: 10, endOnFailure: true });
    });

    check('keeps unknown fields', async (key) => {
      const wider = sample.replace('"tea"}]', '"tea","size":2}],"more":{"n":123456789012345678901234567890}');
      await server.client.put('default', key, wider);
      await order(language, 'pay', key);
      await expectStored(key, paid(wider));
      await order(language, 'rename', key);
      await expectStored(key, paid(wider.replace('"tea"', '"coffee"')));
    });

    check('keeps unknown fields when it merges siblings', async (key) => {
      const [older, newer] = [sample.replace('"tea"', '"tea","size":2'), sample.replace('{', '{"more":1,')];
      await server.createSiblings('default', key, older, newer.replace('tea', 'milk'));
      await order(language, 'pay', key);
      await expectStored(key, paid(newer.replace('"tea"', '"tea","size":2},{"name":"milk"')));
    });

    check('never stores a rounded decimal', async (key) => {
      const precise = sample.replace('0.1', '0.12345678901234567890123');
      await server.client.put('default', key, precise);
      expect(await order(language, 'pay', key)).toMatchObject(
        hasFixedFields ? { ok: {} } : failure('$.price'),
      );
      await expectStored(key, hasFixedFields ? paid(precise) : precise);
    });

    check('names the field that it rejects', async (key) => {
      expect(await order(language, 'putNaN', key)).toMatchObject(failure('$.price'));
      if (!hasFixedFields) return;
      await server.client.put('default', key, sample.replace('1234567890123456789', '9223372036854775808'));
      expect(await order(language, 'pay', key)).toMatchObject(failure('.id'));
    });

    check('lists the keys after an undecodable value', async (group) => {
      const bucket = `default/${group}`;
      for (const key of 'abc') await server.client.put(bucket, key, key === 'b' ? 'not JSON' : sample);
      expect(await order(language, 'list', '', bucket)).toMatchObject({
        ok: { keys: ['a', 'c'], errors: 1 },
      });
    });
  });
});
