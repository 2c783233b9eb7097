/** Runs cases as part of a Vitest test. A client that is not set up is skipped, or fails if CONFORMANCE_CLIENTS=all, as in CI. */

import { expect } from 'vitest';
import { type Case, loadGroups } from './case-file.ts';
import { type Language, languages } from './languages.ts';
import { failureText } from './report.ts';
import { runClients } from './suite.ts';
import type { TestBed } from './test-bed.ts';

export const isRequired: boolean = process.env['CONFORMANCE_CLIENTS'] === 'all';
export const allCases: readonly Case[] = loadGroups().flatMap(({ cases }) => cases);
export const otherLanguages: readonly Language[] = languages.filter((language) => language !== 'typescript');

/** Runs the cases. Calls `skip` if no client's toolchain is installed, unless every client is required. */
export async function play(
  bed: TestBed,
  clients: readonly Language[],
  cases: readonly Case[],
  skip: () => void,
): Promise<void> {
  const { results, leftOut } = await runClients(clients, bed, cases);
  const required = leftOut.filter(({ client }) => isRequired || client === 'typescript');
  // Vitest truncates the values in an assertion's message, and CI shows only the first lines, so the message is one complete line.
  const failures = failureText(results, required).trim();
  if (failures !== '') expect.fail(failures.replaceAll(/\s*\n\s*/g, ' | '));
  process.stderr.write(failureText([], leftOut));
  if (results.length === 0) skip();
}
