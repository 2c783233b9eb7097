/** Runs a scaled-down campaign in a test. */

import { existsSync } from 'node:fs';
import { expect } from 'vitest';
import {
  type Campaign,
  type Figure,
  figureTable,
  incorrectFigures,
  type Sizes,
  usualSizes,
} from './campaign.ts';
import { mountsBelow, RunDirectory } from './run-directory.ts';

/** Fails if the campaign violates a guarantee or leaves files behind. Speed targets don't count, because other tests share the machine. */
export async function expectCorrect(
  campaign: Campaign,
  sizes: Partial<Sizes>,
  isChecked: (figure: Figure) => boolean = () => true,
): Promise<void> {
  const lines: string[] = [];
  const say = (line: string): void => {
    lines.push(line);
  };
  await using directory = new RunDirectory();
  const figures = await campaign.run({ ...usualSizes, ...sizes, directory, say });
  const report = `${lines.join('\n')}\n${figureTable(campaign.name, figures)}`;
  expect(incorrectFigures(figures).filter(isChecked), report).toEqual([]);
  await directory[Symbol.asyncDispose]();
  expect(existsSync(directory.path)).toBe(false);
  expect(mountsBelow(directory.path)).toEqual([]);
}
