/**
 * Runs the whole suite over TLS with the clients that conformance.test.ts runs in plaintext. It is a separate file, so that only the
 * release run includes it.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, test } from 'vitest';
import { allCases, otherLanguages, play } from './suite-test.ts';
import { TestBed } from './test-bed.ts';

let bed: TestBed;

beforeAll(async () => {
  bed = await TestBed.start([], true);
});
afterAll(() => bed[Symbol.asyncDispose]());

test.for(otherLanguages)('%s passes every case over TLS', { timeout: 900_000 }, (language, { skip }) =>
  play(bed, [language], allCases, skip),
);
