/** Reads and writes the saved failing plans that run as regression tests. */

import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parsePlan, printPlan } from '../plan/plan-file.ts';
import type { SeedPlan } from '../plan/seed-plan.ts';

export interface Regression {
  /** The file name without its extension. */
  readonly name: string;
  /** A one-sentence description of the bug. */
  readonly bug: string;
  /** The seed that found the bug. */
  readonly foundBy: number;
  /** The subject of the commit that fixed the bug. Empty until then. */
  readonly fixedIn: string;
  readonly plan: SeedPlan;
}

/** Reads all regressions, sorted by name. Throws if a file is invalid. */
export async function readRegressions(folder: string): Promise<readonly Regression[]> {
  const files = (await readdir(folder)).filter((file) => file.endsWith('.json')).sort();
  return Promise.all(files.map((file) => readRegression(folder, file)));
}

async function readRegression(folder: string, file: string): Promise<Regression> {
  try {
    const { name, bug, foundBy, fixedIn, plan } = JSON.parse(await readFile(join(folder, file), 'utf8'));
    if (name !== file.slice(0, -'.json'.length)) throw new Error(`its name is ${name}`);
    if (typeof bug !== 'string' || bug === '') throw new Error('the field bug is missing or empty');
    if (!Number.isSafeInteger(foundBy)) throw new Error('the field foundBy must be an integer');
    if (typeof fixedIn !== 'string') throw new Error('the field fixedIn must be a string');
    return { name, bug, foundBy, fixedIn, plan: parsePlan(plan) };
  } catch (error) {
    throw new Error(`${file}: invalid regression: ${(error as Error).message}`, { cause: error });
  }
}

/** Writes a new regression and returns its path. Throws if the name is taken. */
export async function saveRegression(folder: string, regression: Regression): Promise<string> {
  await mkdir(folder, { recursive: true });
  const path = join(folder, `${regression.name}.json`);
  await writeFile(path, printPlan(regression), { flag: 'wx' });
  return path;
}
